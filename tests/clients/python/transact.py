"""Runs transactions on a topic, and leaves the last one open unless a step ends it.

transact.py BOOTSTRAP TRANSACTIONAL_ID TOPIC STEP... < CONFIGS

A step is `commit`, `abort`, or a record: `VALUE` or `KEY=VALUE`. It goes to partition 0, or with the prefix `1:` to partition 1.
"""

import sys

from confluent_kafka import Producer

bootstrap, transactional_id, topic, *steps = sys.argv[1:]
config = dict(line.split("=", 1) for line in sys.stdin.read().splitlines())
config |= {"bootstrap.servers": bootstrap, "transactional.id": transactional_id, "transaction.timeout.ms": 600_000}
producer = Producer(config)
producer.list_topics(topic)
producer.init_transactions()
producer.begin_transaction()
ends = {"commit": producer.commit_transaction, "abort": producer.abort_transaction}
for step in steps:
    if step in ends:
        ends[step]()
        producer.begin_transaction()
    else:
        key, _, value = step.removeprefix("1:").rpartition("=")
        producer.produce(topic, value, key or None, partition=int(step.startswith("1:")))
        producer.flush()
