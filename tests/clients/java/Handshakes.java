import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.util.Map;
import org.apache.kafka.clients.ClientUtils;
import org.apache.kafka.clients.admin.AdminClientConfig;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.network.ChannelBuilder;
import org.apache.kafka.common.network.ChannelState;
import org.apache.kafka.common.network.Selectable;
import org.apache.kafka.common.network.Selector;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.common.utils.internals.LogContext;

/**
 * Connects to a port on loopback with the network layer of Kafka's clients, once under each host name. Prints a line
 * for each: "accepted", or the reason why the server was refused.
 *
 * <p>Usage: Handshakes TRUST_STORE PORT HOST...
 */
public class Handshakes {
    public static void main(String[] args) throws IOException {
        AdminClientConfig config = new AdminClientConfig(Map.of(
                "bootstrap.servers", "127.0.0.1:" + args[1],
                "security.protocol", "SSL",
                "ssl.truststore.type", "PEM",
                "ssl.truststore.location", args[0]));
        LogContext log = new LogContext();
        ChannelBuilder channels = ClientUtils.createChannelBuilder(config, Time.SYSTEM, log);
        try (Selector selector = new Selector(60_000, new Metrics(), Time.SYSTEM, "handshakes", channels, log)) {
            for (int at = 2; at < args.length; at++) {
                // An address with a name needs no look-up.
                InetAddress host = InetAddress.getByAddress(args[at], new byte[] {127, 0, 0, 1});
                InetSocketAddress address = new InetSocketAddress(host, Integer.parseInt(args[1]));
                System.out.println(verdict(selector, String.valueOf(at), address));
            }
        }
    }

    private static String verdict(Selector selector, String id, InetSocketAddress address) throws IOException {
        selector.connect(id, address, Selectable.USE_DEFAULT_BUFFER_SIZE, Selectable.USE_DEFAULT_BUFFER_SIZE);
        while (!selector.isChannelReady(id)) {
            selector.poll(100);
            ChannelState state = selector.disconnected().get(id);
            if (state != null) {
                return "refused: " + state.state();
            }
        }
        selector.close(id);
        return "accepted";
    }
}
