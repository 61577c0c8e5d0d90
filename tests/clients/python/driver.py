"""The common part of the Python drivers. ../README.md has their commands."""

import json
import sys
import threading
from pathlib import Path


def encode(text):
    return None if text is None else text.encode()


def decode(raw):
    return None if raw is None else bytes(raw).decode()


def parse_record(line, timestamp="timestamp"):
    """Returns a record as keyword arguments, with the client's name for the timestamp."""
    record = json.loads(line)
    return {
        "key": encode(record["key"]),
        "value": encode(record["value"]),
        "headers": [(name, encode(value)) for name, value in record["headers"]],
        timestamp: record["timestamp"],
    }


def print_offset(offset):
    print(json.dumps({"offset": offset}))


def print_record(offset, key, value, headers, timestamp):
    record = {
        "offset": offset,
        "key": decode(key),
        "value": decode(value),
        "headers": [[name, decode(raw)] for name, raw in headers or []],
        "timestamp": timestamp,
    }
    print(json.dumps(record))


def watch_input():
    """Returns a function that is true until standard input ends."""
    reader = threading.Thread(target=sys.stdin.read, daemon=True)
    reader.start()
    return reader.is_alive


def should_commit(value):
    """Prints the value in the open transaction, and waits for its outcome."""
    print(decode(value))
    return input() == "commit"


def logins():
    """Yields bootstrap servers, settings, topic and record count of each line of standard input."""
    for line in sys.stdin:
        bootstrap, file, topic, count = line.split()
        config = dict(setting.split("=", 1) for setting in Path(file).read_text().splitlines())
        yield bootstrap, config, topic, int(count)


def main(**commands):
    sys.stdout.reconfigure(line_buffering=True)
    command, *arguments = sys.argv[1:]
    return commands[command](*(int(argument) if argument.isdigit() else argument for argument in arguments))
