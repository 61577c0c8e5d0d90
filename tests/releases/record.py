"""Records the data of a release for tests/tests/clusters/upgrade.rs, which states what each archive must contain.

  .deps/python/bin/python tests/releases/record.py BINARY NAME [BACKEND...]

Writes NAME-BACKEND.tar.xz: the log directories of three nodes after a power cut, a backup of their metadata, one
of their etcd, their bucket, and the log directory of their mirror's source. The backend `bucket` writes
NAME-bucket.tar.xz instead, with only the bucket of a cluster, for tests/tests/clusters/tiered/directory.rs.
The clusters use 35 ports from PORT, by default 9592.
"""

import lzma
import os
import re
import socket
import struct
import subprocess
import sys
import tarfile
import tempfile
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path

from confluent_kafka import AcknowledgeType, Consumer, Producer, ShareConsumer, TopicPartition

HERE = Path(__file__).resolve().parent
DEPS = HERE.parent.parent / ".deps"
PORT = int(os.environ.get("PORT", "9592"))
NODES = {node: PORT + 10 * (node - 1) for node in (1, 2, 3)}
BOOTSTRAP = ",".join(f"127.0.0.1:{port}" for port in NODES.values())
ETCD, ETCD_PEER = f"http://127.0.0.1:{PORT + 30}", f"http://127.0.0.1:{PORT + 31}"
SOURCE_PORT = PORT + 32
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
# A node takes a snapshot of the metadata log after so many bytes of entries.
SNAPSHOT_BYTES = 64 << 20
# One for each segment, so that the manifest has a page.
PAGED_RECORDS = 1010
# The bytes in the header of a WAL file that are 0 once its entries are released.
WAL_SALT = slice(28, 36)
TOPIC, BROKER, GROUP = 2, 4, 32
STREAMS_GROUP_HEARTBEAT = 88
AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}


def wait_for(name: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 180
    while not condition():
        if time.monotonic() > deadline:
            sys.exit(f"timeout waiting for {name}")
        time.sleep(0.2)


def get(url: str) -> str:
    try:
        with urllib.request.urlopen(url, timeout=5) as response:
            return response.read().decode()
    except OSError:
        return ""


class Cluster:
    def __init__(self, binary: Path, backend: str, root: Path, nodes: dict[int, int] = NODES) -> None:
        self.binary, self.backend, self.root, self.nodes = binary, backend, root, nodes
        self.keys: dict[str, object] = {}
        self.topic_configs = ["retention.ms=-1"]
        self.processes: list[subprocess.Popen[bytes]] = []
        self.commands = re.findall(r"(?m)^  (\w+) ", subprocess.check_output([binary, "--help"], text=True))

    def start(self, backend: str) -> None:
        voters = ",".join(f"{node}@127.0.0.1:{port + 1}" for node, port in self.nodes.items())
        for node, port in self.nodes.items():
            keys = {
                "node.id": node,
                "process.roles": "broker,controller",
                "listeners": f"PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{port + 1}",
                "controller.listener.names": "CONTROLLER",
                "controller.quorum.voters": voters,
                "quorate.http.listener": f"127.0.0.1:{port + 2}",
                "log.dirs": f"node-{node}/data",
                "default.replication.factor": len(self.nodes),
                "min.insync.replicas": min(2, len(self.nodes)),
                "offsets.topic.num.partitions": 1,
                "log.cleaner.backoff.ms": 100,
                "consensus": backend,
                **self.keys,
            }
            if "transaction" in self.commands:
                keys |= {"transaction.state.log.num.partitions": 1, **AUTHORIZER}
            if self.backend == "etcd":
                keys["consensus.etcd.endpoints"] = ETCD
            properties = self.root / f"{node}.properties"
            properties.write_text("".join(f"{key}={value}\n" for key, value in keys.items()))
            environment = {"RUST_LOG": "error"}
            self.processes.append(subprocess.Popen([self.binary, "server", properties], env=environment, cwd=self.root))
        self.wait_ready()

    def wait_ready(self) -> None:
        for port in self.nodes.values():
            wait_for("a ready node", lambda port=port: '"warnings":[]' in get(f"http://127.0.0.1:{port + 2}/readyz"))

    def stop(self, signal: Callable[[subprocess.Popen[bytes]], None]) -> None:
        for process in self.processes:
            signal(process)
        for process in self.processes:
            process.wait()
        self.processes = []

    def client(self, *arguments: str, stdin: str = "") -> str:
        command = [self.binary, *arguments, "--timeout", "60", "-b", f"127.0.0.1:{self.nodes[1]}"]
        return subprocess.check_output(command, text=True, input=stdin)

    def tool(self, *arguments: str) -> str:
        return subprocess.check_output([self.binary, "tool", *arguments, "--bootstrap-server", BOOTSTRAP], text=True).strip()

    def create(self, topic: str, *configs: str) -> None:
        self.client("topic", "create", topic, *(f"--config={config}" for config in (*self.topic_configs, *configs)))

    def files(self, pattern: str) -> list[Path]:
        return sorted(self.root.glob(f"node-*/data/{pattern}"))


def set_config(resource_type: int, name: str, key: str, values: list[str]) -> None:
    """Sends IncrementalAlterConfigs for each value. librdkafka cannot address the defaults of all brokers."""

    def text(value: str) -> bytes:
        return struct.pack(">h", len(value)) + value.encode()

    with socket.create_connection(("127.0.0.1", PORT)) as connection, connection.makefile("rb") as responses:
        for value in values:
            request = struct.pack(">hhihib", 44, 0, 0, -1, 1, resource_type) + text(name)
            request += struct.pack(">i", 1) + text(key) + b"\0" + text(value) + b"\0"

            def is_accepted(request: bytes = request) -> bool:
                connection.sendall(struct.pack(">i", len(request)) + request)
                return responses.read(int.from_bytes(responses.read(4)))[12:14] == b"\0\0"

            wait_for(f"a change of {key}", is_accepted)


def produce(topic: str, records: list[tuple[str, str | None]], codec: str = "none") -> None:
    """Writes one batch of a new idempotent producer."""
    producer = Producer(
        {"bootstrap.servers": BOOTSTRAP, "enable.idempotence": True, "compression.type": codec, "linger.ms": 500}
    )
    producer.list_topics(topic, timeout=60)
    errors = []
    for key, value in records:
        producer.produce(topic, key=key, value=value, on_delivery=lambda error, _: errors.append(error))
    producer.flush(120)
    assert errors == [None] * len(records), errors


def commit(group: str, protocol: str, count: int) -> Consumer:
    """Commits the first records of `batches`, and returns the member."""
    settings = {"group.id": group, "group.protocol": protocol, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    consumer = Consumer({"bootstrap.servers": BOOTSTRAP, **settings})
    consumer.subscribe(["batches"])
    records = consumer.consume(count, timeout=120)
    assert [record.offset() for record in records] == list(range(count))
    consumer.commit(records[-1], asynchronous=False)
    return consumer


def add_user(cluster: Cluster, user: str) -> None:
    """The user may read and write the topic of its name."""
    cluster.create(user)
    cluster.client("user", "create", user, stdin=f"secret-of-{user}\n")
    cluster.client("acl", "add", user, "--operation=Read,Write", "--topic", user)


def start_on_another_backend(cluster: Cluster) -> None:
    """One user is in the origin of generation 2, and one in its log."""
    cluster.start("openraft" if cluster.backend == "raftrs" else "raftrs")
    add_user(cluster, "alice")
    cluster.client("consensus", "switch", "--to", cluster.backend)
    cluster.client("consensus", "finalize")
    add_user(cluster, "bob")
    cluster.client("acl", "add", "bob", "--operation=Write", "--topic=bob", "--deny")
    cluster.client("quota", "set", "--user=bob", "consumer_byte_rate=1000000")


def leave_transaction_open(cluster: Cluster) -> Producer:
    """Its offset of the group `classic` is pending, and it hides a later record. The caller must keep the producer."""
    cluster.create("transactions")
    producer = Producer({"bootstrap.servers": BOOTSTRAP, "transactional.id": "job", "transaction.timeout.ms": 15_000})
    producer.init_transactions(120)
    for value, end in ("committed", producer.commit_transaction), ("aborted", producer.abort_transaction), ("open", None):
        producer.begin_transaction()
        producer.produce("transactions", value=value)
        assert producer.flush(120) == 0
        if end:
            end()
    group = Consumer({"bootstrap.servers": BOOTSTRAP, "group.id": "classic"}).consumer_group_metadata()
    producer.send_offsets_to_transaction([TopicPartition("batches", 0, 40)], group)
    produce("transactions", [("key", "later")])
    assert "Ongoing" in cluster.client("transaction", "describe", "job")
    return producer


def write_batches(cluster: Cluster) -> None:
    cluster.create("batches", "max.message.bytes=2000")
    for codec in CODECS:
        produce("batches", [(codec, f"{codec}-{number}-{'x' * 40}") for number in range(10)], codec)


def write_before_restart(cluster: Cluster) -> None:
    write_batches(cluster)
    cluster.create("empty")
    # Padded values reach a snapshot in few entries, which compress well.
    padded = [f"0.{1 + number % 2}{'0' * 32_000}" for number in range(SNAPSHOT_BYTES // 32_000)]
    cluster.create("changed")
    set_config(TOPIC, "changed", "min.cleanable.dirty.ratio", [*padded, "0.5"])
    if cluster.backend == "etcd":
        wait_for("a snapshot", lambda: "/snap" in etcdctl("get", "--prefix", "--keys-only", "/"))
    else:
        wait_for("the snapshots", lambda: len(cluster.files("consensus/**/snapshots/*")) >= len(NODES))


def write_groups_and_compaction(cluster: Cluster) -> None:
    commit("classic", "classic", 20).close()
    commit("consumer", "consumer", 30).close()
    set_config(GROUP, "consumer", "consumer.session.timeout.ms", ["50000"])
    configs = ["cleanup.policy=compact", "segment.ms=200", "min.cleanable.dirty.ratio=0.01", f"delete.retention.ms={2**50}"]
    cluster.create("compacted", *configs)
    for records in [("a", "old"), ("b", "old"), ("c", "kept")], [("a", "new"), ("b", None)], [("d", "last")]:
        produce("compacted", records)
        time.sleep(0.5)


def write_after_restart(cluster: Cluster) -> None:
    """Appends to the metadata log behind its snapshot."""
    set_config(BROKER, "", "message.max.bytes", ["5000"])
    if cluster.files("quorate.0.wal"):
        wait_for("the log cleaner", lambda: all(b"old" not in log.read_bytes() for log in cluster.files("compacted-0/*.log")))
    cluster.create("latest")
    cluster.wait_ready()


def configure_bucket_and_source(cluster: Cluster) -> None:
    bucket, sources = cluster.root / "bucket", cluster.root / "sources"
    bucket.mkdir()
    sources.mkdir()
    (sources / "source.properties").write_text(f"bootstrap.servers=127.0.0.1:{SOURCE_PORT}\n")
    cluster.keys = {
        "quorate.tiered.url": f"file://{bucket}",
        "quorate.tiered.backup.interval.ms": 200,
        "log.retention.check.interval.ms": 200,
        "quorate.mirror.sources.dir": sources,
        "share.coordinator.state.topic.num.partitions": 1,
    }


def start_mirror(cluster: Cluster, source: Cluster, *options: str) -> None:
    """Copies three topics and the offset of a group, and promotes one topic. A streams group cannot create a selected topic."""
    source.root.mkdir()
    source.keys = {"offsets.topic.replication.factor": 1}
    source.start(source.backend)
    for topic in "following", "promoted", "failed-over":
        source.create(topic)
        source.client("produce", topic, stdin="first\nsecond\n")
    source.client("group", "reset-offsets", "mirrored", "--topic=following", "--to-offset=1", "--execute")
    cluster.client("mirror", "create", "source", "--exclude-topics=app-*", "--throttle=50MB", *options)
    cluster.client("mirror", "status", "source", "--wait")
    cluster.client("mirror", "promote", "source", "--topics=promoted", "--yes")
    cluster.client("produce", "promoted", stdin="local")


def write_tiered(cluster: Cluster) -> None:
    """Two segments are only in the bucket, and the last one is only on the disks."""
    cluster.create("tiered", "remote.storage.enable=true", "local.retention.bytes=1", "segment.ms=1")
    for value in "remote-0", "remote-1", "local":
        produce("tiered", [("key", value)])
    wait_for("the local retention", lambda: {int(log.stem) for log in cluster.files("tiered-0/*.log")} == {2})


def write_share_group(cluster: Cluster) -> None:
    """Each value names the delivery state of its record. Two finished records are above the start offset."""
    cluster.create("jobs")
    values = ["accept", "release", "accept", "reject", "release"]
    produce("jobs", [("key", value) for value in values])
    cluster.client("group", "reset-offsets", "workers", "--share", "--topic=jobs", "--to-earliest", "--execute")
    set_config(GROUP, "workers", "share.delivery.count.limit", ["9"])
    settings = {"bootstrap.servers": BOOTSTRAP, "group.id": "workers", "share.acknowledgement.mode": "explicit"}
    with ShareConsumer(settings) as worker:
        worker.subscribe(["jobs"])
        records = []
        wait_for("the records of the share group", lambda: records.extend(worker.poll(1)) or records)
        for record, value in zip(records, values, strict=True):
            worker.acknowledge(record, AcknowledgeType[value.upper()])
            assert list(worker.commit_sync().values()) == [None]
    produce("jobs", [("key", "undelivered")])


def write_streams_group(cluster: Cluster) -> None:
    """Leaves an offset, and a member with a stateful task. librdkafka lacks StreamsGroupHeartbeat."""

    def text(value: str) -> bytes:
        return bytes([len(value) + 1]) + value.encode()

    null, no_tags, false, empty, one, present, absent = b"\0", b"\0", b"\0", b"\1", b"\2", b"\1", b"\xff"
    changelog = text("app-changelog") + struct.pack(">ih", 0, 0) + empty + no_tags
    subtopology = text("0") + one + text("batches") + empty + one + changelog + 3 * empty + no_tags
    request = struct.pack(">hhih", STREAMS_GROUP_HEARTBEAT, 0, 0, -1) + no_tags
    request += text("app") + text("member") + struct.pack(">ii", 0, 0) + 2 * null + struct.pack(">i", 60_000)
    request += present + struct.pack(">i", 0) + one + subtopology + no_tags
    request += 3 * empty + text("process") + absent + 3 * null + false + no_tags

    def has_task() -> bool:
        for port in NODES.values():
            with socket.create_connection(("127.0.0.1", port)) as connection, connection.makefile("rb") as responses:
                connection.sendall(struct.pack(">i", len(request)) + request)
                responses.read(int.from_bytes(responses.read(4)))
        return " 0:0 " in cluster.client("group", "describe", "app")

    cluster.client("group", "reset-offsets", "app", "--topic=batches", "--to-offset=10", "--execute")
    wait_for("the task of the streams group", has_task)


def cut_power(cluster: Cluster) -> None:
    """Kills the nodes after a last record, and changes their files as a power cut can."""
    produce("latest", [("key", "acknowledged")])
    cluster.stop(subprocess.Popen.kill)
    for state in cluster.files("quorate.life"):
        state.write_text(re.sub(r"(?m)(?<=^boot=).*", lambda boot: re.sub(r"\w", "0", boot[0]), state.read_text()))
    if cluster.files("quorate.0.wal"):
        for log in cluster.files("latest-0/*.log"):
            in_use = [wal for wal in map(Path.read_bytes, log.parent.parent.glob("*.wal")) if any(wal[WAL_SALT])]
            assert any(b"acknowledged" in wal for wal in in_use), "a write-back has synced the last record: record again"
            log.write_bytes(b"")


def etcdctl(*arguments: str) -> str:
    command = [DEPS / "etcd-floor/usr/bin/etcdctl", "--endpoints", ETCD, "--command-timeout=60s", *arguments]
    return subprocess.check_output(command, text=True, env={"ETCDCTL_API": "3"})


def start_etcd(root: Path) -> subprocess.Popen[bytes]:
    urls = [f"--{option}-client-urls={ETCD}" for option in ("listen", "advertise")] + [f"--listen-peer-urls={ETCD_PEER}"]
    urls += [f"--initial-advertise-peer-urls={ETCD_PEER}", f"--initial-cluster=default={ETCD_PEER}"]
    return subprocess.Popen([DEPS / "bin/etcd", "--log-level=fatal", f"--data-dir={root / 'etcd'}", *urls])


def back_up_etcd(file: Path) -> None:
    etcdctl("compact", "--physical", re.findall(r'"revision":(\d+)', etcdctl("get", "/", "-w", "json"))[0])
    etcdctl("defrag")
    etcdctl("snapshot", "save", str(file))


def without_owner(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    entry.uid, entry.gid, entry.uname, entry.gname = 0, 0, "", ""
    return entry


def pack(root: Path, archive: Path, *patterns: str) -> None:
    """Files of the same name are neighbours, so that the replicas of a log take the space of one."""
    paths = [path for pattern in patterns for path in root.glob(pattern)]
    paths.sort(key=lambda path: (path.is_file(), path.name, path))
    filters = [{"id": lzma.FILTER_LZMA2, "preset": 3, "dict_size": 32 << 20}]
    with lzma.open(archive, "w", filters=filters) as file, tarfile.open(mode="w", fileobj=file, format=tarfile.GNU_FORMAT) as tar:
        for path in paths:
            tar.add(path, path.relative_to(root), recursive=False, filter=without_owner)
    print(f"{archive.name}: {archive.stat().st_size} bytes")


def record(cluster: Cluster, source: Cluster, archive: Path) -> None:
    root = cluster.root
    # Share groups, streams groups and tiered storage are of the same release as mirrors.
    has_mirrors = "mirror" in cluster.commands
    if has_mirrors:
        configure_bucket_and_source(cluster)
    etcd = start_etcd(root) if cluster.backend == "etcd" else None
    try:
        if "transaction" in cluster.commands:
            start_on_another_backend(cluster)
        else:
            cluster.start(cluster.backend)
        if has_mirrors:
            start_mirror(cluster, source)
            write_tiered(cluster)
        write_before_restart(cluster)
        if "group" in cluster.commands:
            write_groups_and_compaction(cluster)
        cluster.stop(subprocess.Popen.terminate)
        cluster.start(cluster.backend)
        if has_mirrors:
            cluster.client("mirror", "failover", "source", "--topics=failed-over", "--yes")
            write_share_group(cluster)
            write_streams_group(cluster)
        write_after_restart(cluster)
        if "transaction" in cluster.commands:
            cluster.client("consensus", "backup", str(root / "metadata.backup"))
            _producer = leave_transaction_open(cluster)
        cut_power(cluster)
        if has_mirrors:
            source.client("produce", "following", stdin="uncopied")
        if etcd:
            back_up_etcd(root / "etcd.db")
    finally:
        cluster.stop(subprocess.Popen.kill)
        source.stop(subprocess.Popen.terminate)
        if etcd:
            etcd.kill()
            etcd.wait()
    pack(root, archive, "**/node-*/data/**/*", "bucket/**/*", "etcd.db", "metadata.backup")


def write_segments(cluster: Cluster) -> None:
    """The timestamps are further apart than segment.ms, so each record begins a segment."""
    cluster.create("paged", "segment.ms=1")
    producer = Producer({"bootstrap.servers": BOOTSTRAP, "linger.ms": 0})
    for number in range(PAGED_RECORDS):
        producer.produce("paged", value=str(number), timestamp=int(time.time() * 1000) + 10 * number)
        assert producer.flush(120) == 0
        time.sleep(0.002)


def is_uploaded(cluster: Cluster, topic: str) -> bool:
    last, end = (cluster.tool("kafka-get-offsets", "--topic", topic, "--time", at).rpartition(":")[2] for at in ("-5", "-1"))
    return int(last or -1) + 1 == int(end)


def record_bucket(cluster: Cluster, source: Cluster, archive: Path) -> None:
    bucket = cluster.root / "bucket"
    configure_bucket_and_source(cluster)
    cluster.keys["quorate.tiered.segment.ms"] = 2000
    cluster.topic_configs.append("remote.storage.enable=true")
    try:
        cluster.start("raftrs")
        add_user(cluster, "alice")
        write_batches(cluster)
        commit("classic", "classic", 20).close()
        start_mirror(cluster, source, "--tiered")
        write_share_group(cluster)
        write_streams_group(cluster)
        write_segments(cluster)
        leave_transaction_open(cluster).abort_transaction()
        for topic in "batches", "paged", "transactions", "jobs", "following", "promoted":
            wait_for(f"the upload of {topic}", lambda topic=topic: is_uploaded(cluster, topic))
        assert any(bucket.glob("**/*.page")) and any(bucket.glob("backup/offsets/*"))
    finally:
        cluster.stop(subprocess.Popen.kill)
        source.stop(subprocess.Popen.kill)
    pack(cluster.root, archive, "bucket/**/*")


def main(binary: str, name: str, *backends: str) -> None:
    for backend in backends or ("raftrs", "openraft", "etcd", "bucket"):
        with tempfile.TemporaryDirectory() as root:
            write = record_bucket if backend == "bucket" else record
            cluster = Cluster(Path(binary).resolve(), backend, Path(root))
            source = Cluster(cluster.binary, "raftrs", cluster.root / "source", {1: SOURCE_PORT})
            write(cluster, source, HERE / f"{name}-{backend}.tar.xz")


if __name__ == "__main__":
    main(*sys.argv[1:])
