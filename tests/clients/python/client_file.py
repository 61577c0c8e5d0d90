"""Writes a record with confluent-kafka, configured only by a file: client_file.py FILE TOPIC VALUE."""

import sys
from pathlib import Path

from confluent_kafka import Producer

path, topic, value = sys.argv[1:]
producer = Producer(dict(line.split("=", 1) for line in Path(path).read_text(encoding="utf-8").splitlines()))
errors = []
producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error))
producer.flush(30)
if errors != [None]:
    sys.exit(f"not delivered: {errors}")
