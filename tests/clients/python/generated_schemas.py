"""Seeded schemas with values. Each is a record with the integer `n`, which a test edits, and further fields of any type."""

import importlib
import itertools
import json
import sys
from datetime import UTC, date, datetime
from decimal import Decimal

from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from grpc_tools import protoc

# Each also reads as another type, or as the name of a branch.
TEXTS = ["", "A", "25", "NaN", "abcd", "2026-01-31", "2026-01-31T12:00:00+02:00", "string", "Zürich\n"]
NAMES = ["a", "b", "string", "long", "null", "map"]
BYTES = [b"", b"25", b"\x00\xff", b"i\xb7\x1d"]
INTS = [0, 1, -7, 2**31 - 1]
LONGS = [*INTS, 2**53 + 1, 2**53 + 3, -(2**63)]
FLOATS = [0.0, 1.0, -1.5, float("inf")]
NUMBERS = itertools.count()


class Avro:
    suffix = ".avsc"
    scalars = (
        ("null", [None]),
        ("boolean", [False, True]),
        ("int", INTS),
        ("long", LONGS),
        ("float", FLOATS),
        ("double", [*FLOATS, 0.1]),
        ("string", TEXTS),
        ("bytes", BYTES),
        ({"type": "int", "logicalType": "date"}, [date(2026, 1, 31)]),
        ({"type": "long", "logicalType": "timestamp-millis"}, [datetime(2026, 1, 31, 10, tzinfo=UTC)]),
        (
            {"type": "bytes", "logicalType": "decimal", "precision": 22, "scale": 2},
            [Decimal("128.53"), Decimal("1.00"), Decimal("12345678901234567890.12")],
        ),
    )

    def __init__(self, rng, path):
        self.rng = rng
        schema, self.draw = self.record({f"f{index}": self.union(3) for index in range(5)} | {"n": ("int", lambda: 1)})
        self.text = json.dumps(schema)
        path.write_text(self.text)

    def record(self, fields):
        members = [{"name": name, "type": kind} for name, (kind, _) in fields.items()]
        schema = {"type": "record", "name": f"R{next(NUMBERS)}", "fields": members}
        return schema, lambda: {name: draw() for name, (_, draw) in fields.items()}

    def union(self, depth):
        branches = {}
        for _ in range(self.rng.choice([1, 2, 4, 6])):
            kind, draw = self.branch(depth)
            branches[kind if isinstance(kind, str) else kind.get("name", kind["type"])] = kind, draw
        if len(branches) == 1:
            return kind, draw
        # A tuple selects the branch.
        draws = [lambda name=name, draw=draw: (name, draw()) for name, (_, draw) in branches.items()]
        return [kind for kind, _ in branches.values()], lambda: self.rng.choice(draws)()

    def branch(self, depth):
        rng = self.rng
        match rng.randrange(9) if depth else None:
            case 0:
                kind, draw = self.union(depth - 1)
                return {"type": "array", "items": kind}, lambda: [draw() for _ in range(rng.randrange(3))]
            case 1:
                kind, draw = self.union(depth - 1)
                return {"type": "map", "values": kind}, lambda: {key: draw() for key in some_names(rng)}
            case 2:
                return self.record({name: self.union(depth - 1) for name in some_names(rng)})
            case 3:
                return {"type": "enum", "name": f"E{next(NUMBERS)}", "symbols": ["A"]}, lambda: "A"
        kind, values = rng.choice(self.scalars)
        return kind, lambda: rng.choice(values)

    def serializer(self, registry, settings):
        return AvroSerializer(registry, self.text, conf=settings)

    def deserializer(self, registry):
        return AvroDeserializer(registry)


class Protobuf:
    suffix = ".proto"
    scalars = (
        ("bool", [False, True]),
        ("sint32", INTS),
        ("int64", LONGS),
        ("fixed64", [0, 2**64 - 1]),
        ("float", FLOATS),
        ("double", [*FLOATS, 0.1]),
        ("string", TEXTS),
        ("bytes", BYTES),
        ("State", [0, 1, 9]),
    )

    def __init__(self, rng, path):
        self.rng, self.messages = rng, []
        name, self.draw = self.message(2)
        head = f'syntax = "proto3"; package {path.stem}; enum State {{ NEW = 0; PAID = 1; }}'
        path.write_text("\n".join([head, *reversed(self.messages)]))
        assert protoc.main(["protoc", f"-I{path.parent}", f"--python_out={path.parent}", path.name]) == 0
        sys.path.append(str(path.parent))
        importlib.invalidate_caches()
        self.type = getattr(importlib.import_module(f"{path.stem}_pb2"), name)

    def message(self, depth):
        name, fields = f"M{next(NUMBERS)}", {number: self.field(depth) for number in range(2, 8)}
        lines = " ".join(f"{kind} f{number} = {number};" for number, (kind, _) in fields.items())
        self.messages.append(f"message {name} {{ int32 n = 1; {lines} oneof one {{ string s = 8; int64 i = 9; }} }}")
        choices = [{"n": 1}, {"n": 1, "s": ""}, {"n": 1, "i": 0}]
        return name, lambda: {f"f{number}": draw() for number, (_, draw) in fields.items()} | self.rng.choice(choices)

    def field(self, depth):
        rng = self.rng
        kind, values = rng.choice(self.scalars)
        kind, draw = self.message(depth - 1) if depth and rng.random() < 0.3 else (kind, lambda: rng.choice(values))
        shapes = [
            (kind, draw),
            (f"optional {kind}", lambda: rng.choice([None, draw()])),
            (f"repeated {kind}", lambda: [draw() for _ in range(rng.randrange(3))]),
            (f"map<string, {kind}>", lambda: {key: draw() for key in some_names(rng)}),
        ]
        return rng.choice(shapes)

    def serializer(self, registry, settings):
        serialize = ProtobufSerializer(self.type, registry, settings)
        return lambda value, context: serialize(self.type(**value), context)

    def deserializer(self, _registry):
        return ProtobufDeserializer(self.type)


class Json:
    suffix = ".json"

    def __init__(self, rng, path):
        self.rng = rng
        fields = {name: self.field(2) for name in NAMES}
        self.draw = lambda: {"n": 1} | {name: draw() for name, (_, draw) in fields.items()}
        self.text = json.dumps({"title": "Row", "properties": {name: kind for name, (kind, _) in fields.items()}})
        path.write_text(self.text)

    def field(self, depth):
        if depth and self.rng.random() < 0.4:
            kind, draw = self.field(depth - 1)
            return {"type": "array", "items": kind}, lambda: [draw() for _ in range(self.rng.randrange(3))]
        kind, values = self.rng.choice([("integer", LONGS), ("number", [1.0, 0.1]), ("string", TEXTS)])
        return {"type": [kind, "null"]}, lambda: self.rng.choice([*values, None])

    def serializer(self, registry, settings):
        return JSONSerializer(self.text, registry, conf=settings)

    def deserializer(self, _registry):
        return JSONDeserializer(self.text)


def some_names(rng):
    return rng.sample(NAMES, rng.randrange(3))
