"""Cuts the power of three nodes under load, on real file systems on loop devices. Needs root.

A cut shuts each file system down without a flush, so it loses its page cache and its open journal. After it, any two nodes must
serve every acknowledged record. The program has its own mounts and network, which end with it.
"""

import argparse
import fcntl
import os
import random
import signal
import struct
import subprocess
import sys
import tempfile
import time
import uuid
from collections.abc import Callable
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

NODES = (1, 2, 3)
PARTITIONS = 3
TOPIC = "records"
TIMEOUT_S = 90
CLIENT = {"bootstrap.servers": ",".join(f"127.0.0.1:{node}9092" for node in NODES), "log_level": 0}
# Small records go through the write-ahead log, and followers write large ones past the page cache.
RECORD_BYTES = (100, 100, 3_000, 300_000, 600_000)
FORMATS = {"ext4": ["mkfs.ext4", "-q", "-J", "size=16"], "xfs": ["mkfs.xfs", "-q"]}
# FS_IOC_SHUTDOWN with FS_SHUTDOWN_FLAGS_NOLOGFLUSH.
SHUTDOWN = (0x8004587D, struct.pack("I", 2))

Acknowledged = dict[tuple[int, int], bytes]


def run(*words: object) -> None:
    subprocess.run([str(word) for word in words], check=True)


def wait_for(what: str, holds: Callable[[], bool]) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not holds():
        assert time.monotonic() < deadline, f"timed out: {what}"
        time.sleep(0.2)


class Machine:
    def __init__(self, root: Path, node: int, file_system: str) -> None:
        self.disk, self.image = root / f"disk{node}", root / f"disk{node}.img"
        self.config, self.log = root / f"{node}.properties", root / f"{node}.log"
        self.process: subprocess.Popen[bytes] | None = None
        self.disk.mkdir()
        run("truncate", "-s", "8G", self.image)
        run(*FORMATS[file_system], self.image)
        run("mount", "-o", "loop", self.image, self.disk)
        settings = {
            "node.id": node,
            "process.roles": "broker,controller",
            "listeners": f"PLAINTEXT://127.0.0.1:{node}9092,CONTROLLER://127.0.0.1:{node}9093",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": ",".join(f"{voter}@127.0.0.1:{voter}9093" for voter in NODES),
            "quorate.http.listener": f"127.0.0.1:{node}9644",
            "log.dirs": self.disk / "data",
            "min.insync.replicas": 2,
            "broker.session.timeout.ms": 6000,
        }
        self.config.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))

    def start(self, binary: Path) -> None:
        with self.log.open("a") as log:
            self.process = subprocess.Popen([binary, "server", self.config], stdout=log, stderr=log)

    def freeze(self) -> None:
        if self.process:
            self.process.send_signal(signal.SIGSTOP)

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()

    def cut_power(self, commits_journal: bool) -> None:
        if commits_journal:
            with (self.disk / "other").open("ab", buffering=0) as other:
                other.write(b"x")
                os.fsync(other)
        directory = os.open(self.disk, os.O_RDONLY)
        fcntl.ioctl(directory, *SHUTDOWN)
        os.close(directory)
        self.kill()
        run("umount", self.disk)
        run("mount", "-o", "loop", self.image, self.disk)


def isr_size_min() -> int:
    try:
        partitions = AdminClient(CLIENT).list_topics(TOPIC, timeout=2).topics[TOPIC].partitions.values()
    except KafkaException:
        return 0
    return min((len(partition.isrs) if partition.leader > 0 else 0 for partition in partitions), default=0)


def produce_and_freeze(machines: list[Machine], rng: random.Random, acknowledged: Acknowledged) -> None:
    def record(error: KafkaError | None, message: Message) -> None:
        if error is None:
            assert acknowledged.setdefault((message.partition(), message.offset()), message.key()) == message.key()

    producer = Producer({**CLIENT, "acks": "all", "linger.ms": 0, "queue.buffering.max.messages": 24})
    count = len(acknowledged) + rng.randrange(20, 120)
    deadline = time.monotonic() + TIMEOUT_S
    while len(acknowledged) < count:
        assert time.monotonic() < deadline, "timed out: the records are acknowledged"
        key = rng.randbytes(8)
        try:
            producer.produce(TOPIC, key * (rng.choice(RECORD_BYTES) // 8), key, rng.randrange(PARTITIONS), on_delivery=record)
            producer.poll(0)
        except BufferError:
            producer.poll(0.01)
    time.sleep(rng.random() / 50)
    for machine in machines:
        machine.freeze()
    producer.poll(0.2)
    producer.purge()


def verify(acknowledged: Acknowledged) -> None:
    missing = dict(acknowledged)
    consumer = Consumer({**CLIENT, "group.id": "unused", "enable.auto.commit": False, "check.crcs": True})
    consumer.assign([TopicPartition(TOPIC, partition, 0) for partition in range(PARTITIONS)])
    deadline = time.monotonic() + TIMEOUT_S
    while missing:
        assert time.monotonic() < deadline, f"{len(missing)} acknowledged records are not served, such as {min(missing)}"
        message = consumer.poll(0.2)
        if message is not None and message.error() is None:
            place, key, value = (message.partition(), message.offset()), message.key(), message.value()
            assert missing.pop(place, key) == key and value == key * (len(value) // 8), f"another record is at {place}"
    consumer.close()


def test(root: Path, file_system: str, options: argparse.Namespace) -> None:
    rng, machines = random.Random(options.seed), [Machine(root, node, file_system) for node in NODES]
    acknowledged: Acknowledged = {}
    try:
        for machine in machines:
            machine.start(options.binary)
        admin = AdminClient(CLIENT)
        wait_for("all brokers run", lambda: len(admin.list_topics(timeout=TIMEOUT_S).brokers) == len(NODES))
        admin.create_topics([NewTopic(TOPIC, PARTITIONS, len(NODES))])[TOPIC].result()
        for _ in range(options.cuts):
            wait_for("all replicas are in sync", lambda: isr_size_min() == len(NODES))
            produce_and_freeze(machines, rng, acknowledged)
            for machine in machines:
                machine.cut_power(commits_journal=rng.random() < 0.7)
            (root.parent / "boot").write_text(f"{uuid.uuid4()}\n")
            late, *others = rng.sample(machines, len(machines))
            for machine in others:
                machine.start(options.binary)
            verify(acknowledged)
            late.start(options.binary)
        torn = sum(machine.log.read_text().count("unsynced bytes") for machine in machines)
        print(f"{file_system}: {options.cuts} power cuts, {torn} torn tails, {len(acknowledged)} acknowledged records, none lost")
    except AssertionError:
        for machine in machines:
            print(f"--- {machine.log.name}", *machine.log.read_text().splitlines()[-40:], sep="\n")
        raise
    finally:
        for machine in machines:
            machine.kill()
            run("umount", machine.disk)
            machine.image.unlink()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", type=Path, required=True)
    parser.add_argument("--cuts", type=int, default=10)
    parser.add_argument("--seed", type=int, default=int(time.time()))
    parser.add_argument("--isolated", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if not options.isolated:
        os.execvp("unshare", ["unshare", "--mount", "--net", sys.executable, "-B", "-u", *sys.argv, "--isolated"])
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    print(f"seed {options.seed}")
    run("ip", "link", "set", "lo", "up")
    with tempfile.TemporaryDirectory() as temporary:
        # A node detects a power cut by the id of the boot.
        boot, boot_id = Path(temporary, "boot"), "/proc/sys/kernel/random/boot_id"
        boot.write_text(f"{uuid.uuid4()}\n")
        run("mount", "--bind", boot, boot_id)
        for file_system in FORMATS:
            (root := Path(temporary, file_system)).mkdir()
            test(root, file_system, options)


if __name__ == "__main__":
    main()
