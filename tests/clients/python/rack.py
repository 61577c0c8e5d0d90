"""Prints the first values of partition 0 with a consumer in a rack: rack.py BOOTSTRAP RACK TOPIC COUNT"""

import sys

from confluent_kafka import Consumer, KafkaException, TopicPartition

bootstrap, rack, topic, count = sys.argv[1:]
consumer = Consumer(
    {"bootstrap.servers": bootstrap, "client.rack": rack, "group.id": "unused", "enable.auto.commit": False}
)
consumer.assign([TopicPartition(topic, 0, 0)])
for _ in range(int(count)):
    message = consumer.poll()
    if message.error():
        raise KafkaException(message.error())
    print(message.value().decode(), flush=True)
consumer.close()
