"""Produces each line of the standard input, until its end.

produce_lines.py BOOTSTRAP TOPIC CLIENT_ID
"""

import sys

from confluent_kafka import Producer

bootstrap, topic, client_id = sys.argv[1:]
producer = Producer({"bootstrap.servers": bootstrap, "client.id": client_id})
for line in sys.stdin:
    producer.produce(topic, line.rstrip("\n"))
    producer.flush()
