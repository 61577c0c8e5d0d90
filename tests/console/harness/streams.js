// A member of a streams group, without Kafka Streams: it repeats the heartbeat that joins, and ignores the responses.
const { connect } = require("node:net");

const STREAMS_GROUP_HEARTBEAT = 88;
const INTERVAL_MS = 300;
const [NULL, NULL_STRUCT, STRUCT, EMPTY, NO_TAGS, FALSE] = [0, 255, 1, 1, 0, 0];

/** @param {number} value */
const int32 = (value) => [24, 16, 8, 0].map((shift) => (value >> shift) & 255);

/**
 * A compact string of less than 127 bytes.
 * @param {string} text
 */
const string = (text) => [Buffer.byteLength(text) + 1, ...Buffer.from(text)];

/** @param {number[]} element */
const one = (element) => [2, ...element];

/**
 * The frame of version 0, with one stateful subtopology.
 * @param {string} group
 * @param {string} topic
 * @param {string} process
 */
function join(group, topic, process) {
  const changelog = [...string(`${group}-changelog`), ...int32(0), 0, 0, EMPTY, NO_TAGS];
  const subtopology = [...string("0"), ...one(string(topic)), EMPTY, ...one(changelog), EMPTY, EMPTY, EMPTY, NO_TAGS];
  const frame = [
    [0, STREAMS_GROUP_HEARTBEAT, 0, 0, ...int32(1), 0, 3, ...Buffer.from("app"), NO_TAGS],
    [...string(group), ...string("member"), ...int32(0), ...int32(0), NULL, NULL, ...int32(60_000)],
    [STRUCT, ...int32(0), ...one(subtopology), NO_TAGS],
    [EMPTY, EMPTY, EMPTY, ...string(process), NULL_STRUCT, NULL, NULL, NULL, FALSE, NO_TAGS],
  ].flat();
  return Buffer.from([...int32(frame.length), ...frame]);
}

/**
 * Sends the heartbeats to all brokers of an open cluster that has a group already. Returns the function that stops them.
 * @param {import("./cluster").Cluster} cluster
 * @param {string} group
 * @param {string} topic
 * @param {string} process
 */
function streamsMember(cluster, group, topic, process) {
  const sockets = cluster.bootstrap.split(",").map((address) => {
    const [host, port] = address.split(":");
    // The flow reports a broker that has ended.
    return connect(Number(port), host).on("error", () => {}).resume();
  });
  const timer = setInterval(() => sockets.forEach((socket) => socket.write(join(group, topic, process))), INTERVAL_MS);
  return () => {
    clearInterval(timer);
    sockets.forEach((socket) => socket.destroy());
  };
}

module.exports = { streamsMember };
