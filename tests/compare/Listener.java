import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.TextNode;
import java.io.DataInputStream;
import java.io.EOFException;
import java.io.IOException;
import java.net.Socket;
import java.net.SocketException;
import java.net.SocketTimeoutException;
import java.nio.ByteBuffer;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.stream.IntStream;
import javax.net.SocketFactory;
import org.apache.kafka.common.message.ResponseHeaderData;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.requests.RequestUtils;

/** A listener on this machine, with one connection to it. */
final class Listener {
    private static final int TIMEOUT_MS = 20_000;

    private final int port;
    private final SocketFactory sockets;
    private Socket socket;

    Listener(int port, SocketFactory sockets) {
        this.port = port;
        this.sockets = sockets;
    }

    /** Sends a request, which is written in YAML, in its newest version. */
    JsonNode call(ApiKeys api, String fields) throws Exception {
        return call(api, api.latestVersion(false), Scenario.YAML.readTree(fields));
    }

    /** Sends a request. Returns the response, or a text that describes its absence. */
    JsonNode call(ApiKeys api, short version, JsonNode fields) throws Exception {
        RequestHeader header = new RequestHeader(api, version, "compare", 1);
        ApiMessage request = Messages.request(api, version, fields);
        ByteBuffer bytes = RequestUtils.serialize(header.data(), header.headerVersion(), request, version);
        ByteBuffer frame = ByteBuffer.allocate(Integer.BYTES + bytes.remaining()).putInt(bytes.remaining()).put(bytes);
        if (socket == null) {
            socket = sockets.createSocket("127.0.0.1", port);
            socket.setSoTimeout(TIMEOUT_MS);
            socket.setTcpNoDelay(true);
        }
        try {
            socket.getOutputStream().write(frame.array());
            DataInputStream input = new DataInputStream(socket.getInputStream());
            return decode(api, version, input.readNBytes(input.readInt()));
        } catch (EOFException | SocketException closed) {
            disconnect();
            return TextNode.valueOf("closed");
        } catch (SocketTimeoutException timeout) {
            disconnect();
            return TextNode.valueOf("no response");
        }
    }

    /** Makes the next request open a new connection. */
    void disconnect() throws IOException {
        if (socket != null) {
            socket.close();
            socket = null;
        }
    }

    /** The advertised versions, without Produce 0 to 2, which neither broker serves. */
    Map<ApiKeys, List<Short>> versions() throws Exception {
        Map<ApiKeys, List<Short>> versions = new TreeMap<>();
        JsonNode response = call(ApiKeys.API_VERSIONS, "{clientSoftwareName: compare, clientSoftwareVersion: v1}");
        for (JsonNode range : response.get("apiKeys")) {
            ApiKeys api = ApiKeys.forId(range.get("apiKey").asInt());
            int min = api == ApiKeys.PRODUCE ? api.oldestVersion() : range.get("minVersion").asInt();
            IntStream all = IntStream.rangeClosed(min, range.get("maxVersion").asInt());
            versions.put(api, all.mapToObj(version -> (short) version).toList());
        }
        return versions;
    }

    private static JsonNode decode(ApiKeys api, short version, byte[] frame) throws ReflectiveOperationException {
        ByteBufferAccessor input = new ByteBufferAccessor(ByteBuffer.wrap(frame));
        new ResponseHeaderData(input, api.responseHeaderVersion(version));
        ApiMessage response = api.messageType.newResponse();
        try {
            response.read(input, version);
        } catch (RuntimeException malformed) {
            return TextNode.valueOf("malformed: " + malformed.getMessage());
        }
        return input.remaining() == 0 ? Messages.toJson(response, version) : TextNode.valueOf("trailing bytes");
    }
}
