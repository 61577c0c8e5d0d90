"""Exports a topic beside running transactions, and checks that none is divided: BINARY BOOTSTRAP TOPIC [CONSOLE_PORT]."""

import collections
import http.client
import itertools
import json
import subprocess
import sys
import threading

from confluent_kafka import Producer

PARTITIONS = 3
binary, bootstrap, topic, *console = sys.argv[1:]
running, stopped = threading.Barrier(3, timeout=60), threading.Event()


def begin(name):
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": topic + name, "linger.ms": 0})
    producer.init_transactions(60)
    producer.begin_transaction()
    return producer


def write(name):
    producer = begin(name)
    for number in itertools.takewhile(lambda _: not stopped.is_set(), itertools.count()):
        for partition in range(PARTITIONS):
            producer.produce(topic, f"{name}{number}", partition=partition)
        producer.commit_transaction(60)
        producer.begin_transaction()
        if number == 0:
            running.wait()


def export(*flags):
    """Counts the committed records by their value. Returns None if the command fails because of the transactions."""
    done = subprocess.run([binary, "consume", topic, "--json", "-b", bootstrap, *flags], capture_output=True, check=False)
    assert done.returncode == 0 or b"running transactions" in done.stderr, done.stderr
    return None if done.returncode else committed(done.stdout)


def download(port):
    """As `export`, from the console."""
    connection = http.client.HTTPConnection("127.0.0.1", int(port), timeout=60)
    connection.request("GET", f"/records/download?topic={topic}")
    response = connection.getresponse()
    body = response.read()
    if b"still being committed" in body:
        return None
    assert response.status == http.HTTPStatus.OK, body
    return committed(body)


def committed(lines):
    return collections.Counter(r["value"][:20] for r in map(json.loads, lines.splitlines()) if "committed" not in r)


def check_whole(read, *arguments):
    exports = [read(*arguments) for _ in range(10)]
    print(read.__name__, *arguments, [counts and len(counts) for counts in exports])
    assert {count for counts in exports if counts for count in counts.values()} == {PARTITIONS}, exports


writers = [threading.Thread(target=write, args=[name], daemon=True) for name in "ab"]
for writer in writers:
    writer.start()
running.wait()
check_whole(export)
check_whole(export, "--isolation", "read_committed")
for port in console:
    check_whole(download, port)
stopped.set()
for writer in writers:
    writer.join()

# Behind an open transaction, the marker of a committed one is several fetches away.
blocker, large = begin("blocker"), begin("large")
blocker.produce(topic, "open", partition=0)
blocker.flush()
for _ in range(24):
    large.produce(topic, "x" * 500_000, partition=0)
large.commit_transaction(60)
for counts in [export(), *map(download, console)]:
    assert (counts["x" * 20], counts["open"]) == (24, 0), counts
