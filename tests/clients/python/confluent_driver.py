"""The driver of confluent-kafka (librdkafka), with one further command:

  files BOOTSTRAP TOPIC PARTITION COUNT   joins the chunks of files; prints name, length, SHA-256
"""

import hashlib
import sys
import time

from confluent_kafka import AcknowledgeType, Consumer, KafkaError, Message, Producer, ShareConsumer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

import driver


def delivered(error, message):
    if error is not None:
        sys.exit(f"not delivered: {error}")
    driver.print_offset(message.offset())


def produce(bootstrap, topic, partition, codec):
    config = {"bootstrap.servers": bootstrap, "compression.type": codec, "enable.idempotence": True, "linger.ms": 20}
    producer = Producer(config)
    for line in sys.stdin:
        producer.produce(topic, partition=partition, on_delivery=delivered, **driver.parse_record(line))
        producer.poll(0)
    producer.flush()


def new_consumer(bootstrap, config):
    return Consumer({"bootstrap.servers": bootstrap, "auto.offset.reset": "earliest"} | config)


def poll(consumer, count):
    for message in consumer.consume(count, timeout=0.1):
        if message.error() is None:
            yield message
        else:
            print(f"consumer: {message.error()}", file=sys.stderr)


def messages(bootstrap, topic, partition, offset, count):
    consumer = new_consumer(bootstrap, {"group.id": "unused: the partition is assigned", "enable.auto.commit": False})
    consumer.assign([TopicPartition(topic, partition, offset)])
    while count > 0:
        for message in poll(consumer, min(500, count)):
            count -= 1
            yield message
    consumer.close()


def consume(bootstrap, topic, partition, offset, count):
    for message in messages(bootstrap, topic, partition, offset, count):
        driver.print_record(message.offset(), message.key(), message.value(), message.headers(), message.timestamp()[1])


def subscribe(bootstrap, topic, group, protocol):
    consumer = new_consumer(bootstrap, {"group.id": group, "group.protocol": protocol})
    consumer.subscribe([topic])
    is_open = driver.watch_input()
    while is_open():
        for message in poll(consumer, 1):
            print(driver.decode(message.value()))
    consumer.close()


def print_share_event(kind: str, time_ns: int, message: Message) -> None:
    position = (message.partition(), message.offset(), message.delivery_count())
    print(kind, time_ns // 1000, *position, driver.decode(message.value()))


def share(bootstrap: str, topic: str, group: str, mode: str) -> None:
    consumer = ShareConsumer({"bootstrap.servers": bootstrap, "group.id": group, "share.acknowledgement.mode": mode})
    consumer.subscribe([topic])
    is_open, previous = driver.watch_input(), time.time_ns()
    while is_open():
        begun, finished = time.time_ns(), []
        for message in consumer.poll(0.1):
            print_share_event("delivered", previous, message)
            if message.value().startswith(b"release-") and message.delivery_count() == 1:
                consumer.acknowledge(message, AcknowledgeType.RELEASE)
                continue
            is_rejected = message.value().startswith(b"reject-")
            consumer.acknowledge(message, AcknowledgeType.REJECT if is_rejected else AcknowledgeType.ACCEPT)
            finished.append(message)
        confirmed = {key.partition for key, error in consumer.commit_sync().items() if error is None}
        for message in finished:
            if message.partition() in confirmed:
                print_share_event("finished", time.time_ns(), message)
        previous = begun
    consumer.close()


def transact(bootstrap, source, target, transactional_id, count):
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": transactional_id})
    producer.init_transactions()
    consumer = new_consumer(bootstrap, {"group.id": source, "enable.auto.commit": False})
    consumer.subscribe([source])
    for _ in range(count):
        value = consumer.poll().value()
        producer.begin_transaction()
        producer.produce(target, value)
        producer.flush()
        producer.send_offsets_to_transaction(consumer.position(consumer.assignment()), consumer.consumer_group_metadata())
        if driver.should_commit(value):
            producer.commit_transaction()
        else:
            producer.abort_transaction()
    consumer.close()


def create(bootstrap, topic, partitions):
    admin = AdminClient({"bootstrap.servers": bootstrap})
    admin.create_topics([NewTopic(topic, partitions, 3)])[topic].result()


def list_topics(bootstrap):
    print(*AdminClient({"bootstrap.servers": bootstrap}).list_topics().topics, sep="\n")


def delete(bootstrap, topic):
    admin = AdminClient({"bootstrap.servers": bootstrap})
    admin.delete_topics([topic])[topic].result()


def produce_as(bootstrap, config, topic, count):
    results = []

    def failed(error):
        if error.code() not in (KafkaError._TRANSPORT, KafkaError._ALL_BROKERS_DOWN) or "alert" in error.str():
            results.append(error)

    if "sasl.oauthbearer.config" in config:
        config["oauth_cb"] = lambda token: (token, time.time() + 600)
    producer = Producer(config | {"bootstrap.servers": bootstrap, "error_cb": failed})
    for _ in range(count):
        producer.produce(topic, b"value", on_delivery=lambda error, _: results.append(error))
        while not results:
            producer.poll(0.1)
        if error := results.pop(0):
            return repr(error)
        time.sleep(0.1)
    return "ok"


def logins():
    for login in driver.logins():
        print(produce_as(*login))


def files(bootstrap, topic, partition, count):
    name, digest, length = None, None, 0
    for message in messages(bootstrap, topic, partition, 0, count):
        key = driver.decode(message.key())
        if key != name:
            if name is not None:
                print(f"{name} {length} {digest.hexdigest()}")
            name, digest, length = key, hashlib.sha256(), 0
        digest.update(message.value())
        length += len(message.value())
    print(f"{name} {length} {digest.hexdigest()}")


driver.main(
    produce=produce,
    consume=consume,
    subscribe=subscribe,
    share=share,
    transact=transact,
    create=create,
    list=list_topics,
    delete=delete,
    logins=logins,
    files=files,
)
