"""The driver of kcat."""

import itertools
import json
import re
import subprocess
import sys
import tempfile

import driver


def kcat(bootstrap, arguments, **pipes):
    # setpriv ends kcat if the test kills this process.
    command = ["setpriv", "--pdeathsig", "KILL", "kcat", "-b", bootstrap, *map(str, arguments)]
    return subprocess.Popen(command, text=True, bufsize=1, **pipes)


def produce(bootstrap, topic, partition, codec):
    arguments = ["-P", "-t", topic, "-p", partition, "-z", codec, "-K|", "-Z", "-vv", "-X", "enable.idempotence=true"]
    # Headers are options of a process.
    for headers, records in itertools.groupby(map(json.loads, sys.stdin), lambda record: record["headers"]):
        options = [f"-H{name}={value}" for name, value in headers]
        with tempfile.TemporaryFile("w+") as log:
            with kcat(bootstrap, arguments + options, stdin=subprocess.PIPE, stderr=log) as process:
                for record in records:
                    print(record["key"] or "", record["value"] or "", sep="|", file=process.stdin)
            log.seek(0)
            reports = log.read()
        if process.returncode != 0:
            sys.exit(reports)
        for offset in re.findall(r"Message delivered .*\(offset (-?\d+)\)", reports):
            driver.print_offset(int(offset))


def consume(bootstrap, topic, partition, offset, count):
    arguments = ["-C", "-t", topic, "-p", partition, "-o", offset, "-c", count, "-J", "-u", "-q"]
    with kcat(bootstrap, arguments, stdout=subprocess.PIPE) as process:
        for message in map(json.loads, process.stdout):
            key, value = driver.encode(message["key"]), driver.encode(message["payload"])
            flat = message.get("headers", [])
            headers = zip(flat[::2], map(driver.encode, flat[1::2]))
            driver.print_record(message["offset"], key, value, headers, message["ts"])
    sys.exit(process.returncode)


def subscribe(bootstrap, topic, group, _protocol):
    with kcat(bootstrap, ["-u", "-q", "-X", "auto.offset.reset=earliest", "-G", group, topic]) as process:
        sys.stdin.read()
        process.terminate()
    sys.exit(process.returncode)


def committed_values(bootstrap, topic, *limit):
    return kcat(bootstrap, ["-C", "-q", "-t", topic, *limit], stdout=subprocess.PIPE).communicate()[0].splitlines()


def transact(bootstrap, source, target, transactional_id, count):
    """A process of kcat is one transaction. It cannot add offsets, so the length of the target is the position."""
    position = len(committed_values(bootstrap, target, "-e"))
    arguments = ["-P", "-t", target, "-X", f"transactional.id={transactional_id}"]
    for index in range(position, position + count):
        value = committed_values(bootstrap, source, "-c", index + 1)[index]
        with kcat(bootstrap, arguments, stdin=subprocess.PIPE) as process:
            # kcat reads whole blocks of its input, and skips empty lines.
            process.stdin.write(value.ljust(4096, "\n"))
            if not driver.should_commit(value.encode()):
                process.terminate()
        if process.returncode != 0:
            sys.exit(process.returncode)


driver.main(produce=produce, consume=consume, subscribe=subscribe, transact=transact)
