"""Produces records of 100 bytes with acks=all, for measurements.

load.py requests BOOTSTRAP TOPIC PARTITIONS SECONDS   one record a request, without pause; prints records and seconds
load.py rounds   BOOTSTRAP TOPIC PARTITIONS SECONDS   one record a second to each partition; prints the median latency in ms
load.py probe    BOOTSTRAP TOPIC PARTITIONS SECONDS   200 records a second to each partition; prints the p99 of the latency in ms
"""

import statistics
import sys
import time

from confluent_kafka import Producer

IN_FLIGHT_MAX = 1000

mode, bootstrap, topic = sys.argv[1:4]
partitions, seconds = map(int, sys.argv[4:6])
configs = {"batch.num.messages": 1} if mode == "requests" else {"enable.idempotence": True}
interval = 0.005 if mode == "probe" else 1
producer = Producer({"bootstrap.servers": bootstrap, "acks": "all", "linger.ms": 0, **configs})
latencies = []


def send(partition):
    sent = time.monotonic()

    def delivered(error, _):
        if error:
            sys.exit(str(error))
        latencies.append(time.monotonic() - sent)

    producer.produce(topic, b"x" * 100, partition=partition, on_delivery=delivered)


def send_round():
    for partition in range(partitions):
        send(partition)
    producer.poll(0)


# The first round is not counted: it waits for metadata, connections and new files.
send_round()
producer.flush()
latencies.clear()
begun, rounds = time.monotonic(), 0
while time.monotonic() - begun < seconds:
    if mode == "requests":
        is_due = rounds * partitions - len(latencies) < IN_FLIGHT_MAX
    else:
        is_due = time.monotonic() - begun >= rounds * interval
    if is_due:
        send_round()
        rounds += 1
    else:
        producer.poll(0.002)
producer.flush()
if mode == "requests":
    print(len(latencies), time.monotonic() - begun)
elif mode == "probe":
    print(statistics.quantiles(latencies, n=100)[98] * 1e3)
else:
    print(statistics.median(latencies) * 1e3)
