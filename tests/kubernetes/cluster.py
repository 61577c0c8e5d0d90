"""One installation of the chart under the checked load, and what its operator can do and see."""

import contextlib
import json
import re
import shlex
import signal
import threading
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic
from etcd import enable_etcd_login, start_etcd
from kubelet.network import GATEWAY, NODES_HOST
from kubelet.pods import Kubelet, Pod
from kubelet.runtime import exec_command
from load import LOGGER, Load
from system import ROOT, SCRATCH, Json, run, spawn, wait_until

# A copy, because an edit of the chart during a run would restart the pods.
CHART = SCRATCH / "packaging/helm/quorate"
MANUAL = ROOT / "docs/kubernetes.md"
TOPIC = "orders"
PARTITIONS = 6
MIN_ISR = 2
LAST_RELEASE = {"image.tag": "last"}
# The last release with a lower metadata version. It has no `--caught-up`.
OLDER_RELEASE = {"image.tag": "older", "readinessProbe.exec.command": ["quorate", "health"]}


@dataclass
class Setup:
    consensus: str
    is_secured: bool
    variant: str = ""
    values: Json = field(default_factory=dict)

    @property
    def name(self) -> str:
        return "-".join(filter(None, [self.consensus, "secured" if self.is_secured else "open", self.variant]))

    @property
    def hook_options(self) -> list[str]:
        """Helm's options for the first revision. The hooks need commands that the older release lacks."""
        return ["--no-hooks"] if self.values == OLDER_RELEASE else []


def options(values: Json) -> list[str]:
    return [f"--set-json={key}={json.dumps(value)}" for key, value in values.items()]


class Cluster:
    def __init__(self, kubelet: Kubelet, setup: Setup, number: int) -> None:
        self.kubelet, self.setup, self.namespace = kubelet, setup, f"{setup.name}-{number}"
        self.directory = SCRATCH / self.namespace
        self.directory.mkdir()
        (self.directory / "packaging").symlink_to(SCRATCH / "packaging")
        (kubelet.logs / self.namespace).mkdir()
        self.host = f"quorate.{self.namespace}.svc.cluster.local"
        self.etcd_port = 2379 + 2 * number
        self.etcd = self.load = None
        self.latencies: list[float] = []
        self.values = {"consensus": setup.consensus, "external.type": "NodePort", "external.host": NODES_HOST} | setup.values

    def create(self) -> None:
        """Follows the manual, and starts the load as its first user."""
        self.documented("create namespace")
        run("kubectl", "label", "namespace", self.namespace, "pod-security.kubernetes.io/enforce=restricted")
        self.values["image.repository"] = "registry.example.com/quorate"
        self.values["dnsCacheSeconds"] = 3
        self.client: Json = {"bootstrap.servers": f"{self.host}:9092"}
        self.super_user: Json = {"bootstrap.servers": f"{self.host}:9095"}
        if self.setup.is_secured:
            self.documented("-out ca.crt")
            self.issue_certificate()
            self.documented("create secret")
            self.values["security.tlsSecret"] = "quorate-tls"
        else:
            self.values["security.enabled"] = False
        if self.setup.consensus == "etcd":
            self.values |= self.start_etcd()
        self.install(*self.setup.hook_options)
        self.settle()
        if self.setup.is_secured:
            self.add_user()
        self.start_load()

    def start_load(self) -> None:
        self.admin = AdminClient(self.super_user, logger=LOGGER)
        self.quorate("topic", "create", TOPIC, "--partitions", PARTITIONS)
        self.load = Load(self.client, TOPIC, PARTITIONS)

    def issue_certificate(self) -> None:
        self.documented("-out tls.crt", edit=("subjectAltName=", f"subjectAltName=DNS:{NODES_HOST},"))

    def add_user(self) -> None:
        password = self.documented("user create").split()[-1]
        self.documented("acl add")
        trust = {"ssl.ca.location": str(self.directory / "ca.crt")}
        login = {"sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "alice", "sasl.password": password}
        store = {"ssl.key.location": str(self.directory / "tls.key"), "ssl.certificate.location": str(self.directory / "tls.crt")}
        self.client |= {"security.protocol": "SASL_SSL"} | trust | login
        self.super_user |= {"security.protocol": "SSL"} | trust | store

    def create_tls_secret(self, name: str, address: str) -> list[Path]:
        """Issues a further certificate, and returns the files of its Secret."""
        key, certificate, ca = (self.directory / file for file in (f"{name}.key", f"{name}.crt", "ca.crt"))
        run(
            "openssl", "req", "-x509", "-newkey", "rsa:2048", "-noenc", "-subj", f"/CN={name}", "-CA", ca,
            "-CAkey", self.directory / "ca.key", "-addext", "basicConstraints=CA:FALSE",
            "-addext", f"subjectAltName={address}", "-keyout", key, "-out", certificate,
        )
        files = [f"--from-file=tls.key={key}", f"--from-file=tls.crt={certificate}", f"--from-file={ca}"]
        self.kubectl("create", "secret", "generic", name, *files)
        return [key, certificate, ca]

    def start_etcd(self) -> Json:
        """Starts the user's etcd, and returns its values. It requires a certificate in a secured cluster, else a password."""
        url, tls = f"{'https' if self.setup.is_secured else 'http'}://{GATEWAY}:{self.etcd_port}", []
        values = {"etcd.endpoints": [url], "etcd.prefix": "/quorate/first"}
        if self.setup.is_secured:
            key, certificate, ca = self.create_tls_secret("etcd", f"IP:{GATEWAY}")
            tls = [f"--key-file={key}", f"--cert-file={certificate}", f"--trusted-ca-file={ca}", "--client-cert-auth"]
        self.etcd = start_etcd(f"etcd-of-{self.namespace}", url, self.kubelet.logs, *tls)
        if self.setup.is_secured:
            return values | {"etcd.tlsSecret": "etcd", "etcd.clientCertificate": True}
        password = enable_etcd_login(url)
        self.kubectl("create", "secret", "generic", "etcd", "--from-literal=username=root", f"--from-literal=password={password}")
        return values | {"etcd.loginSecret": "etcd"}

    def destroy(self) -> None:
        if self.load:
            self.load.stop()
        self.admin = self.load = None
        self.kubectl("delete", "statefulsets,jobs,services", "--all", "--wait=false")
        self.kubectl("delete", "pods", "--all", "--grace-period=1")
        run("kubectl", "uncordon", "--selector=kubernetes.io/os")
        if self.etcd:
            self.etcd.kill()
            self.etcd.wait()

    def documented(self, part: str, *arguments: str, edit: tuple[str, str] = ("", "")) -> str:
        """Runs the one command of the manual that contains `part`, in the namespace of this cluster."""
        blocks = re.findall(r"```sh\n(.*?)```", MANUAL.read_text().replace("\\\n", ""), re.DOTALL)
        (line,) = [line for block in blocks for line in block.splitlines() if part in line]
        match shlex.split(re.sub(r"\bkafka\b", self.namespace, line.replace(*edit))):
            case ["kubectl", "exec", "-n", self.namespace, pod, "--", *command]:
                return run(*exec_command(self.pod(int(pod.removeprefix("quorate-"))).bundle, command))
            case command:
                return run(*command, *arguments, cwd=self.directory)

    def kubectl(self, *arguments: object, stdin: str = "") -> str:
        return run("kubectl", "--namespace", self.namespace, *arguments, stdin=stdin)

    def helm(self, *arguments: object, fails: bool = False) -> str:
        return run("helm", "--namespace", self.namespace, *arguments, fails=fails)

    def quorate(self, *arguments: object, node: int = 1) -> str:
        """Stands in for `kubectl exec POD -- quorate …`."""
        return run(*exec_command(self.pod(node).bundle, ["quorate", *map(str, arguments)]))

    def install(self, *arguments: str) -> None:
        secret = ",security.tlsSecret=quorate-tls"
        self.documented("helm install", *arguments, *options(self.values), edit=(secret, secret if self.setup.is_secured else ""))

    def uninstall(self) -> None:
        self.helm("uninstall", "quorate", "--wait")
        wait_until("all pods have stopped", lambda: not self.nodes())

    def upgrade(self, changes: Json, *arguments: str) -> None:
        """A change to None removes a value."""
        self.values = {key: value for key, value in (self.values | changes).items() if value is not None}
        self.helm("upgrade", "quorate", CHART, "--wait", *options(self.values), *arguments)
        self.settle()

    def refused_upgrade(self, changes: Json) -> str:
        """Returns Helm's output. No pod may stop."""
        with self.no_pod_stops():
            return self.helm("upgrade", "quorate", CHART, "--wait", *options(self.values | changes), fails=True)

    def nodes(self) -> dict[int, Json]:
        """Returns the pods of the StatefulSets by node id."""
        pods = [pod for (namespace, _), pod in self.kubelet.pods.copy().items() if namespace == self.namespace]
        label = "apps.kubernetes.io/pod-index"
        return {int(pod["metadata"]["labels"][label]): pod for pod in pods if label in pod["metadata"]["labels"]}

    def uids(self) -> dict[int, str]:
        return {node: pod["metadata"]["uid"] for node, pod in self.nodes().items() if "deletionTimestamp" not in pod["metadata"]}

    def pod(self, node: int) -> Pod:
        """Waits until the pod of the node runs."""

        def running() -> Pod | None:
            pod = self.kubelet.workers.get(self.uids().get(node, ""))
            return pod if pod and pod.phase == "Running" else None

        return wait_until(f"the pod of node {node} runs", running)

    def expected_nodes(self) -> tuple[list[int], list[int]]:
        """Returns the controllers and the brokers that the values demand."""
        controllers = list(range(1, self.values.get("controllers.replicas", 3) + 1))
        brokers = controllers.copy() if self.values.get("controllers.broker", True) else []
        for pool in self.values.get("pools", {}).values():
            brokers += range(pool["firstNodeId"], pool["firstNodeId"] + pool["replicas"])
        return controllers, brokers

    def settle(self) -> None:
        """Waits until exactly the expected pods exist and are ready, and all replicas are in their ISR."""
        expected = set().union(*self.expected_nodes())
        wait_until(f"the pods are {expected}", lambda: self.nodes().keys() == self.uids().keys() == expected)
        wait_until("all pods are ready", lambda: all(self.pod(node).is_ready for node in expected))
        if self.load:
            wait_until("ISRs are full", lambda: {len(each.isrs) == len(each.replicas) for each in self.partitions()} == {True})

    def partitions(self, topic: str | None = None) -> list:
        """Is empty if no broker responds."""
        with contextlib.suppress(KafkaException):
            topics = self.admin.list_topics(timeout=2).topics
            return [each for name in topics if topic in (None, name) for each in topics[name].partitions.values()]
        return []

    def replicas(self) -> set[int]:
        return {node for each in wait_until("a broker responds", self.partitions) for node in each.replicas}

    def create_topic(self, name: str, replicas: list[list[int]], config: dict[str, str] | None = None) -> None:
        self.admin.create_topics([NewTopic(name, len(replicas), replica_assignment=replicas, config=config or {})])[name].result()

    def delete_topic(self, name: str) -> None:
        self.quorate("topic", "delete", name)

    def broker_config(self, node: int, key: str) -> str:
        resource = ConfigResource("broker", str(node))
        return self.admin.describe_configs([resource])[resource].result()[key].value

    def set_config(self, kind: str, name: str, key: str, value: str | None) -> None:
        entry = ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET if value else AlterConfigOpType.DELETE)
        resource = ConfigResource(kind, name, incremental_configs=[entry])
        self.admin.incremental_alter_configs([resource])[resource].result()

    @contextlib.contextmanager
    def further_load(self, topic: str, replicas: list[list[int]], client: Json | None = None) -> Iterator[Load]:
        self.create_topic(topic, replicas)
        if self.setup.is_secured:
            self.documented("acl add", edit=(TOPIC, topic))
        load = Load(client or self.client, topic, len(replicas))
        try:
            yield load
            load.verify()
        finally:
            load.stop()
        self.delete_topic(topic)

    def write(self, topic: str, values: list[bytes]) -> None:
        producer, errors = Producer(self.super_user, logger=LOGGER), []
        for value in values:
            producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(60) == 0 and not any(errors), f"writes to {topic} have failed: {set(map(str, errors))}"

    def evict(self, node: int) -> bool:
        name = self.nodes()[node]["metadata"]["name"]
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        return self.kubelet.api.send("POST", f"/api/v1/namespaces/{self.namespace}/pods/{name}/eviction", eviction, (429,)) != 429

    @contextlib.contextmanager
    def down(self, *nodes: int) -> Iterator[None]:
        """Deletes pods. Their successors wait within the block, because their volumes are on cordoned hosts."""
        pods = [self.pod(node) for node in nodes]
        with self.cordoned(*nodes):
            self.kubectl("delete", "pod", *(pod.name for pod in pods))
            yield

    @contextlib.contextmanager
    def cordoned(self, *nodes: int) -> Iterator[None]:
        hosts = {self.pod(node).spec["nodeName"] for node in nodes}
        run("kubectl", "cordon", *hosts)
        yield
        run("kubectl", "uncordon", *hosts)

    @contextlib.contextmanager
    def no_pod_stops(self, *nodes: int) -> Iterator[None]:
        """Applies to all pods by default."""
        before = {node: uid for node, uid in self.uids().items() if node in nodes or not nodes}
        yield
        stopped = [node for node, uid in before.items() if self.uids().get(node) != uid]
        assert not stopped, f"the pods of the nodes {stopped} were stopped"

    @contextlib.contextmanager
    def undisturbed(self, *loads: Load) -> Iterator[None]:
        """Measures the writes within the block, in which no partition may fall below its minimum ISR."""
        ended, too_few = threading.Event(), []

        def sample() -> None:
            while not ended.wait(0.1):
                too_few.extend((each.replicas, each.isrs) for each in self.partitions() if len(each.isrs) < MIN_ISR)

        with contextlib.ExitStack() as stack:
            stack.callback(spawn(sample).join)
            stack.callback(ended.set)
            for load in [self.load, *loads]:
                stack.enter_context(load.measured(self.latencies))
            yield
        assert not too_few, f"a partition with the replicas {too_few[0][0]} had the ISR {too_few[0][1]}"

    def check_doctor(self) -> None:
        output = self.quorate("doctor")
        assert all(line.startswith("ok ") for line in output.splitlines()), output

    def check_exits(self) -> None:
        """No node has crashed, failed its liveness probe, or been killed."""
        for pod in self.kubelet.workers.copy().values():
            if pod.namespace == self.namespace and pod.spec["restartPolicy"] == "Always":
                # SIGTERM ends a pod whose node has not started, because it is new or in recovery.stopped.
                has_served = any(pod.probe_results["liveness"] + pod.probe_results["readiness"])
                was_waiting = pod.exit_code == 128 + signal.SIGTERM and not has_served
                has_failed = pod.restarts or (pod.exit_code and not was_waiting)
                assert not has_failed, f"{pod.name}: exit code {pod.exit_code}, {pod.restarts} restarts"
