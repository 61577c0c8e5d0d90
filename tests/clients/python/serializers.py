"""Writes and reads orders with confluent-kafka's serializers, and the schemas in ../schemas.

`BOOTSTRAP REGISTRY_URL`, then a command on each line of standard input. Each prints one line when it is complete:

    write TOPIC KIND        writes the samples of KIND
    read TOPIC KIND         prints `ok` if the topic has these samples, and otherwise its values
    fill TOPIC KIND COUNT   writes numbered orders
    search TOPIC KIND COUNT reads them, and prints the number of paid orders from Oslo and the seconds
"""

import importlib
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from datetime import UTC, date, datetime
from decimal import Decimal
from pathlib import Path
from uuid import UUID

import grpc_tools
from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from grpc_tools import protoc

SCHEMAS = Path(__file__).parent.parent / "schemas"
PLACED = datetime(2026, 1, 31, 12, 0, 0, 123000, UTC)
# The last of every thousand orders is from Oslo.
CITIES = ["Zürich", "Lisbon", "Kraków"] * 333 + ["Oslo"]

AVRO_ORDER = {
    "id": 2**63 - 1,
    "state": "PAID",
    "total": Decimal("12345678901234567890.1234"),
    "tax": Decimal("-0.05"),
    "placed": PLACED,
    "shipped": datetime(1969, 12, 31, 23, 59, 59, 999999, UTC),
    "due": date(2026, 2, 28),
    "trace": UUID("0b7e4a52-6c1d-4f0e-9a35-7d2c8e1f4b60"),
    "address": {"city": "Zürich", "zip": 8001},
    "note": "ring <b>twice</b>\n",
    "items": [{"sku": "tea", "weight": 0.25}, {"sku": "cup", "weight": -1.5}],
    "flags": {"gift": True},
    "signature": b"\x00\xff\x10",
}
AVRO_PLAIN = {**AVRO_ORDER, "id": -1, "state": "OPEN", "total": Decimal("-1.5000"), "tax": None, "shipped": None}
AVRO_PLAIN |= {"address": {"city": "", "zip": None}, "items": [], "flags": {}, "signature": b""}
AVRO_SAMPLES = [AVRO_ORDER, *({**AVRO_PLAIN, "note": note} for note in [None, 7, {"city": "Oslo", "zip": None}])]
JSON_ORDER = {"id": 2**63 - 1, "state": "PAID", "total": 19.99, "address": {"city": "Zürich", "zip": None}}


def compile_protos() -> object:
    includes = [f"-I{SCHEMAS}", f"-I{Path(grpc_tools.__file__).parent / '_proto'}"]
    with tempfile.TemporaryDirectory() as out:
        if protoc.main(["protoc", *includes, f"--python_out={out}", "order.proto", "common/address.proto"]):
            sys.exit("protoc has failed")
        sys.path.insert(0, out)
        return importlib.import_module("order_pb2")


PROTOS = compile_protos()


def protobuf_order(number: int, city: str) -> object:
    return PROTOS.Order(
        id=number,
        state="PAID",
        placed_at=PLACED,
        address={"city": city, "zip": 8001},
        items=[{"sku": "tea", "weight": 0.25}, {"sku": "cup", "weight": -1.5}],
        flags={"gift": True},
        signature=b"\x00\xff\x10",
        ticket=2**64 - 1,
    )


def samples(kind: str) -> list:
    return {
        "avro": AVRO_SAMPLES,
        "avro-guid": AVRO_SAMPLES,
        "protobuf": [protobuf_order(-(2**63), "Zürich"), PROTOS.Order(text="")],
        "protobuf-nested": [PROTOS.Shipment.Item(sku="tea", weight=0.25)],
        "json": [JSON_ORDER],
    }[kind]


def numbered(kind: str, number: int) -> object:
    city = CITIES[number % len(CITIES)]
    if kind == "protobuf":
        return protobuf_order(number, city)
    return {**(AVRO_ORDER if kind == "avro" else JSON_ORDER), "id": number, "address": {"city": city, "zip": 8001}}


def is_wanted(order: object) -> bool:
    if isinstance(order, dict):
        return order["state"] == "PAID" and order["address"]["city"] == "Oslo"
    return order.state == PROTOS.Order.PAID and order.address.city == "Oslo"


def check_delivery(error: KafkaError | None, _: Message) -> None:
    if error:
        raise KafkaException(error)


class Client:
    def __init__(self, bootstrap: str, url: str) -> None:
        self.config = {"bootstrap.servers": bootstrap}
        self.registry = SchemaRegistryClient({"url": url})
        self.producer = Producer({**self.config, "linger.ms": 20, "on_delivery": check_delivery})

    def order_schema(self, schema_type: str, extension: str, reference: str) -> Schema:
        subject, address = f"address.{extension}", Schema((SCHEMAS / f"address.{extension}").read_text(), schema_type)
        self.registry.register_schema(subject, address)
        references = [SchemaReference(reference, subject, 1)]
        return Schema((SCHEMAS / f"order.{extension}").read_text(), schema_type, references)

    def serializer(self, kind: str) -> Callable:
        if kind.startswith("protobuf"):
            return ProtobufSerializer(type(samples(kind)[0]), self.registry)
        if kind == "json":
            return JSONSerializer(self.order_schema("JSON", "json", "address.json"), self.registry)
        config = {"schema.id.serializer": header_schema_id_serializer} if kind == "avro-guid" else {}
        return AvroSerializer(self.registry, self.order_schema("AVRO", "avsc", "shop.Address"), conf=config)

    def deserializer(self, kind: str) -> Callable:
        if kind.startswith("protobuf"):
            return ProtobufDeserializer(type(samples(kind)[0]), schema_registry_client=self.registry)
        if kind == "json":
            return JSONDeserializer(None, schema_registry_client=self.registry)
        return AvroDeserializer(self.registry)

    def produce(self, topic: str, kind: str, orders: Iterable) -> str:
        serialize = self.serializer(kind)
        for order in orders:
            context = SerializationContext(topic, MessageField.VALUE, [])
            value = serialize(order, context)
            self.producer.produce(topic, value, headers=context.headers)
            self.producer.poll(0)
        self.producer.flush()
        return "ok"

    def messages(self, topic: str, count: int) -> Iterator[Message]:
        # With the default backoff, librdkafka pauses for a second whenever its queue is full.
        consumer = Consumer({**self.config, "group.id": "unused", "enable.auto.commit": False, "fetch.queue.backoff.ms": 10})
        consumer.assign([TopicPartition(topic, 0, 0)])
        while count > 0:
            messages = consumer.consume(min(count, 1000), 1)
            count -= len(messages)
            yield from messages
        consumer.close()

    def orders(self, topic: str, kind: str, count: int) -> Iterator:
        deserialize = self.deserializer(kind)
        for message in self.messages(topic, count):
            yield deserialize(message.value(), SerializationContext(topic, MessageField.VALUE, message.headers()))

    def write(self, topic: str, kind: str) -> str:
        return self.produce(topic, kind, samples(kind))

    def read(self, topic: str, kind: str) -> str:
        found = list(self.orders(topic, kind, len(samples(kind))))
        return "ok" if found == samples(kind) else repr(found)

    def fill(self, topic: str, kind: str, count: str) -> str:
        return self.produce(topic, kind, (numbered(kind, number) for number in range(int(count))))

    def search(self, topic: str, kind: str, count: str) -> str:
        begun = time.monotonic()
        matches = sum(map(is_wanted, self.orders(topic, kind, int(count))))
        return f"{matches} {time.monotonic() - begun}"


def main() -> None:
    client = Client(*sys.argv[1:])
    for line in sys.stdin:
        command, *arguments = line.split()
        print(getattr(client, command)(*arguments), flush=True)


if __name__ == "__main__":
    main()
