"""The API server, the scheduler and the controllers of Kubernetes on loopback, and a client of them."""

import contextlib
import json
import os
import secrets
import ssl
import urllib.error
import urllib.request
from collections.abc import Callable
from http.client import HTTPResponse
from pathlib import Path

from etcd import start_etcd
from system import SCRATCH, Json, run, spawn, start, wait_until

SERVER = "https://127.0.0.1:6443"
KUBELET_PORT = 10250
SERVICE_RANGE = "10.96.0.0/16"
NODE_RANGE = "10.0.0.0/24"
NODES = {f"node-{number}": {"zone": f"zone-{'abc'[number % 3]}", "address": f"10.0.0.{number + 1}"} for number in range(9)}
CONTROLLERS = "statefulset,disruption,serviceaccount,garbagecollector,job,pvc-protection,persistentvolume-binder,endpointslice"


class ControlPlane:
    """Its processes end with the namespaces of the suite."""

    def __init__(self, logs: Path) -> None:
        self.directory = SCRATCH / "control-plane"
        self.directory.mkdir()
        self.token = secrets.token_hex()
        self.start_api_server(logs)
        options = [f"--kubeconfig={os.environ['KUBECONFIG']}", "--secure-port=0", "--leader-elect=false"]
        start(logs / "scheduler.log", "kube-scheduler", *options)
        start(logs / "controllers.log", "kube-controller-manager", *options, f"--controllers={CONTROLLERS}", "--kube-api-qps=200")
        for name, node in NODES.items():
            self.add_node(name, node["zone"], node["address"])

    def start_api_server(self, logs: Path) -> None:
        key, certificate, tokens = (self.directory / name for name in ("key.pem", "certificate.pem", "tokens.csv"))
        run(
            "openssl", "req", "-x509", "-newkey", "rsa:2048", "-noenc", "-subj", "/CN=kubernetes",
            "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", certificate,
        )
        tokens.write_text(f"{self.token},admin,admin,system:masters\n")
        start_etcd("etcd-of-kubernetes", "http://127.0.0.1:12379", logs)
        start(
            logs / "api-server.log", "kube-apiserver", "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none", "--disable-admission-plugins=TaintNodesByCondition",
            "--feature-gates=PodTopologyLabelsAdmission=true", "--etcd-servers=http://127.0.0.1:12379",
            f"--tls-cert-file={certificate}", f"--tls-private-key-file={key}", f"--token-auth-file={tokens}",
            f"--service-account-issuer={SERVER}", f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}", f"--service-cluster-ip-range={SERVICE_RANGE}",
        )
        kubeconfig = self.directory / "kubeconfig"
        kubeconfig.touch(0o600)
        kubeconfig.write_text(json.dumps({
            "clusters": [{"name": "test", "cluster": {"server": SERVER, "certificate-authority": str(certificate)}}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }))
        os.environ["KUBECONFIG"] = str(kubeconfig)
        self.tls = ssl.create_default_context(cafile=certificate)
        wait_until("the API server is ready", self.is_ready)

    def is_ready(self) -> bool:
        with contextlib.suppress(OSError), self.request("GET", "/readyz"):
            return True
        return False

    def add_node(self, name: str, zone: str, address: str) -> None:
        labels = {"kubernetes.io/hostname": name, "kubernetes.io/os": "linux", "topology.kubernetes.io/zone": zone}
        capacity = {"cpu": "16", "memory": "64Gi", "ephemeral-storage": "100Gi", "pods": "110"}
        self.send("POST", "/api/v1/nodes", {
            "metadata": {"name": name, "labels": labels},
            "status": {
                "capacity": capacity,
                "daemonEndpoints": {"kubeletEndpoint": {"Port": KUBELET_PORT}},
                "conditions": [{"type": "Ready", "status": "True"}],
                "addresses": [{"type": "InternalIP", "address": address}],
            },
        })

    def request(self, method: str, path: str, body: Json | None = None) -> HTTPResponse:
        content = "application/strategic-merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": content}
        request = urllib.request.Request(SERVER + path, body and json.dumps(body).encode(), headers, method=method)
        return urllib.request.urlopen(request, context=self.tls)

    def send(self, method: str, path: str, body: Json, tolerated: tuple[int, ...] = ()) -> int:
        """Returns the status of the response, which must be a success or one of `tolerated`."""
        try:
            with self.request(method, path, body) as response:
                return response.status
        except urllib.error.HTTPError as error:
            assert error.code in tolerated, f"{method} {path}: {error.read().decode()}"
            return error.code

    def watch(self, path: str, on_change: Callable[[Json], None] = lambda _: None) -> dict[tuple[str, str], Json]:
        """Returns the objects by namespace and name. A thread keeps them up to date."""
        objects: dict[tuple[str, str], Json] = {}

        def follow() -> None:
            for line in self.request("GET", f"{path}?watch=true&timeoutSeconds=86400"):
                event = json.loads(line)
                changed = event["object"]
                key = changed["metadata"].get("namespace", ""), changed["metadata"]["name"]
                if event["type"] == "DELETED":
                    objects.pop(key, None)
                else:
                    objects[key] = changed
                on_change(changed)
            raise AssertionError(f"the watch of {path} has ended")

        spawn(follow)
        return objects
