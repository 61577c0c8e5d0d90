"""Checks two properties of `quorate consume` and `produce` on generated schemas, against confluent-kafka's serializers.

Decoding and encoding again gives the same value in the same framing, and an edit changes only what was edited.

`QUORATE BOOTSTRAP REGISTRY_URL FIRST_SEED COUNT`
"""

import json
import random
import subprocess
import sys
import tempfile
from base64 import b64decode
from decimal import Decimal
from pathlib import Path

from confluent_kafka import Producer
from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.serialization import MessageField, SerializationContext
from generated_schemas import Avro, Json, Protobuf

VALUES = 30
KINDS = [Avro, Avro, Avro, Protobuf, Json]
# The place of the schema id, and whether a file has the schema.
WAYS = [("prefix", False), ("none", True), ("prefix", True), ("header", False)]

binary, bootstrap, url, first_seed, count = sys.argv[1:]
registry, producer = SchemaRegistryClient({"url": url}), Producer({"bootstrap.servers": bootstrap})


def quorate(*words, lines=()):
    command = [binary, *words, "-b", bootstrap]
    done = subprocess.run(command, input="\n".join(lines), capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert all("only rounded" in line for line in done.stderr.splitlines()), done.stderr
    return done.stdout.splitlines()


def edited(line):
    """Changes `n` as a program does whose numbers are all doubles."""
    record = json.loads(line, parse_int=float)
    record["value"]["n"] = 2
    return json.dumps(record)


def check(seed, directory):
    kind, (framing, has_file), topic = KINDS[seed % len(KINDS)], WAYS[seed % len(WAYS)], f"seed{seed}"
    path = Path(directory, topic).with_suffix(kind.suffix)
    schema = kind(random.Random(seed), path)
    settings = {"schema.id.serializer": header_schema_id_serializer} if framing == "header" else {}
    serializer, deserializer = schema.serializer(registry, settings), schema.deserializer(registry)
    values, context = [schema.draw() for _ in range(VALUES)], SerializationContext(topic, MessageField.VALUE, [])
    prefix = schema.serializer(registry, {})(values[0], context)[: 6 if kind is Protobuf else 5]

    def serialize(value):
        own = SerializationContext(topic, MessageField.VALUE, [])
        return serializer(value, own)[len(prefix) if framing == "none" else 0 :], own.headers

    def read(data, has_prefix):
        assert data.startswith(prefix) or not has_prefix
        return deserializer(data if has_prefix else prefix + data, context)

    quorate("topic", "create", topic, "--partitions=1")
    for data, headers in map(serialize, values):
        producer.produce(topic, data, headers=headers)
    assert producer.flush(60) == 0
    flags = ["--value-format", path] if has_file else ["--schema-registry", url]
    lines, texts = quorate("consume", topic, "--json", *flags), quorate("consume", topic, *flags)
    quorate("produce", topic, "--input=jsonl", *flags, lines=[*lines, *map(edited, lines)])
    quorate("produce", topic, *flags, lines=texts)
    written = [json.loads(line) for line in quorate("consume", topic, "--json", "--value-format=base64")]
    assert len(written) == 4 * VALUES
    for index, value in enumerate(values):
        original, copy, edit, typed = written[index::VALUES]
        for record, expected in [(copy, value), (edit, value | {"n": 2})]:
            ours, theirs = b64decode(record["value"]), serialize(expected)[0]
            assert record["headers"] == original["headers"]
            assert read(ours, framing == "prefix") == read(theirs, framing == "prefix"), texts[index]
            # Protobuf's maps have no order, and JSON has white space.
            assert ours == theirs or kind is not Avro, texts[index]
        before = read(b64decode(original["value"]), framing == "prefix")
        assert same(read(b64decode(typed["value"]), not has_file), before), texts[index]


def same(one, other):
    """JSON alone does not have the type of a number."""
    if isinstance(one, dict) and isinstance(other, dict):
        return same(list(one.items()), list(other.items()))
    if isinstance(one, list | tuple) and isinstance(other, list | tuple):
        return len(one) == len(other) and all(map(same, one, other, strict=True))
    return one == other or (isinstance(other, float) and Decimal(str(other)) == one)


with tempfile.TemporaryDirectory() as temporary:
    for number in range(int(first_seed), int(first_seed) + int(count)):
        print("seed", number, flush=True)
        check(number, temporary)
