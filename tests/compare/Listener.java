import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.TextNode;
import java.io.DataInputStream;
import java.io.EOFException;
import java.net.Socket;
import java.net.SocketTimeoutException;
import java.nio.ByteBuffer;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.stream.IntStream;
import org.apache.kafka.common.message.ResponseHeaderData;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.requests.RequestUtils;

/** A listener on this machine. */
record Listener(int port) {
    private static final int TIMEOUT_MS = 20_000;

    /** Sends a request, which is written in YAML, in its newest version. */
    JsonNode call(ApiKeys api, String fields) throws Exception {
        return call(api, api.latestVersion(false), Scenario.YAML.readTree(fields));
    }

    /** Sends a request on a new connection. Returns the response, or a text that describes its absence. */
    JsonNode call(ApiKeys api, short version, JsonNode fields) throws Exception {
        RequestHeader header = new RequestHeader(api, version, "compare", 1);
        ApiMessage request = Messages.request(api, version, fields);
        ByteBuffer bytes = RequestUtils.serialize(header.data(), header.headerVersion(), request, version);
        ByteBuffer frame = ByteBuffer.allocate(Integer.BYTES + bytes.remaining()).putInt(bytes.remaining()).put(bytes);
        try (Socket socket = new Socket("127.0.0.1", port)) {
            socket.setSoTimeout(TIMEOUT_MS);
            socket.getOutputStream().write(frame.array());
            DataInputStream input = new DataInputStream(socket.getInputStream());
            return decode(api, version, input.readNBytes(input.readInt()));
        } catch (EOFException closed) {
            return TextNode.valueOf("closed");
        } catch (SocketTimeoutException timeout) {
            return TextNode.valueOf("no response");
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
