"""Usage: .deps/python/bin/python packaging/image/definitions/test.py TOOLS_ARCHIVE [CASE…]

Runs compose files in the forms of Kafka's images on quorate:tools, without changing this machine.
Needs root, the packages of packaging/image/test.sh, and `tests/install.sh compose`.
"""

import os
import re
import sys
import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from checks import Cluster, client
from compose import COMPOSE, ROOT, Failure, Project, engine, expect, run

HOST = client("localhost:9092")
THREE_BROKERS = ["kafka-1", "kafka-2", "kafka-3"]


@contextmanager
def definition(name: str) -> Iterator[Project]:
    project = Project(Path(__file__).with_name(f"{name}.yaml"))
    try:
        yield project
    except Exception:
        for service in project.services:
            print(f"the log of {service}:", *project.log(service).splitlines()[-30:], sep="\n")
        raise
    finally:
        project.down("--volumes", "--timeout", "0")


def serves_and_keeps_its_data(name: str, cluster: Cluster) -> None:
    with definition(name) as project:
        project.up()
        cluster.check(project)
        project.down()
        project.up()
        cluster.check_data_is_kept(project)


def apache_single_node() -> None:
    serves_and_keeps_its_data("apache-single", Cluster(["kafka"], [HOST, client("kafka:9093")]))


def apache_cluster() -> None:
    clients = [client("localhost:9001"), client("kafka-2:7092")]
    serves_and_keeps_its_data("apache-cluster", Cluster(THREE_BROKERS, clients, init_services=["init"], topics={"orders": 6}))


def confluent_with_an_init_container() -> None:
    topics = {"orders": 2, "payments": 2}
    serves_and_keeps_its_data("confluent", Cluster(["broker"], [HOST], init_services=["init"], topics=topics))


def bitnami_with_sasl_ssl() -> None:
    directory = Path(os.environ["TMPDIR"]) / "certificates"
    directory.mkdir()
    key, certificate = directory / "kafka.keystore.key", directory / "kafka.keystore.pem"
    request = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -addext subjectAltName=DNS:localhost"
    run(*request.split(), "-keyout", str(key), "-out", str(certificate))
    (directory / "kafka.truststore.pem").write_bytes(certificate.read_bytes())
    run("chmod", "-R", "a+rX", str(directory))
    os.environ["CERTIFICATES"] = str(directory)

    tls = client("localhost:9092", security_protocol="SSL", ssl_ca_location=str(certificate))
    alice = tls | {"security.protocol": "SASL_SSL", "sasl.mechanism": "PLAIN"}
    alice |= {"sasl.username": "alice", "sasl.password": "alice-secret"}
    bob = alice | {"sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "bob", "sasl.password": "bob-secret"}
    refused = [HOST, tls, alice | {"sasl.password": "bob-secret"}, bob | {"sasl.password": "alice-secret"}]
    serves_and_keeps_its_data("bitnami-sasl-ssl", Cluster(["kafka"], [alice, bob], refused))


def single_zookeeper_broker() -> None:
    cluster = Cluster(["kafka"], [client("localhost:9093")], topics={"orders": 3, "prices": 1})
    serves_and_keeps_its_data("zookeeper-single", cluster)


def zookeeper_brokers_work_with_the_printed_lines() -> None:
    with definition("zookeeper-cluster") as project:
        project.up()
        for service in THREE_BROKERS:
            if project.wait_for_exit(service) == 0:
                raise Failure(f"{service} has exited without an error")
            project.services[service]["environment"] |= printed_variables(project.log(service))
        project.up()
        Cluster(THREE_BROKERS, [HOST]).check(project)


def printed_variables(log: str) -> dict[str, str]:
    return dict(re.findall(r"^ +(KAFKA_\w+)=(\S+)$", log, re.MULTILINE))


def users_in_zookeeper_are_created() -> None:
    scram = client("localhost:9092", security_protocol="SASL_PLAINTEXT", sasl_mechanism="SCRAM-SHA-512")
    alice = scram | {"sasl.username": "alice", "sasl.password": "alice-secret"}
    bob = scram | {"sasl.username": "bob", "sasl.password": "bob-secret"}
    serves_and_keeps_its_data("zookeeper-scram", Cluster(["kafka"], [alice, bob], [HOST, bob | {"sasl.password": "other"}]))


def zookeeper_flag_is_refused_elsewhere() -> None:
    """Neither a running node nor an init container could create the user."""
    command = "kafka-configs --zookeeper z --alter --entity-type users --entity-name eve --add-config SCRAM-SHA-512=[password=p]"
    script = f"! {command} 2>&1"
    with definition("apache-single") as project:
        project.up()
        project.wait_until_healthy("kafka")
        for place in [*project.command, "exec", "-T", "kafka"], ["podman", "run", "--rm", "quorate:tools"]:
            expect("use --bootstrap-server" in run(*place, "sh", "-c", script), True, "the error has the remedy")


def custom_start_command() -> None:
    serves_and_keeps_its_data("start-command", Cluster(["kafka"], [HOST]))


def data_of_the_earlier_layout_is_used() -> None:
    """Earlier releases wrote to the unnamed volume at /var/lib/quorate, which Compose passes to a recreated container."""
    cluster = Cluster(["kafka"], [HOST])
    with definition("apache-single") as project:
        environment = project.services["kafka"]["environment"]
        environment["KAFKA_LOG_DIRS"] = "/var/lib/quorate"
        project.up()
        cluster.check(project)
        del environment["KAFKA_LOG_DIRS"]
        project.up()
        cluster.check_data_is_kept(project)

        run(*project.command, "exec", "-T", "kafka", "cp", "-r", "/var/lib/quorate/.", "/var/lib/kafka/data")
        run(*project.command, "restart")
        if project.wait_for_exit("kafka") == 0:
            raise Failure("the node has exited without an error")
        error = project.log("kafka").splitlines()[-1]
        expect("/var/lib/quorate" in error and "/var/lib/kafka/data" in error, True, f"both directories are named in '{error}'")


CASES = [
    apache_single_node,
    apache_cluster,
    confluent_with_an_init_container,
    bitnami_with_sasl_ssl,
    single_zookeeper_broker,
    zookeeper_brokers_work_with_the_printed_lines,
    users_in_zookeeper_are_created,
    zookeeper_flag_is_refused_elsewhere,
    custom_start_command,
    data_of_the_earlier_layout_is_used,
]


def main(arguments: list[str]) -> None:
    if arguments[:1] != ["--isolated"]:
        if not arguments or os.geteuid() != 0 or not os.path.exists(COMPOSE):
            sys.exit(__doc__)
        isolate = ROOT / "packaging/image/isolate.sh"
        os.execv(isolate, [str(isolate), sys.executable, "-B", __file__, "--isolated", *arguments])
    cases = {case.__name__: case for case in CASES}
    failed = []
    with engine(arguments[1]):
        for name in arguments[2:] or cases:
            try:
                cases[name]()
                print(f"ok: {name}", flush=True)
            except Exception:
                traceback.print_exc()
                failed.append(name)
    if failed:
        sys.exit(f"these cases have failed: {' '.join(failed)}")


if __name__ == "__main__":
    main(sys.argv[1:])
