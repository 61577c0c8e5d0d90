"""Stands in for the kubelets of all nodes: runs each scheduled pod, probes it, and reports its status."""

import collections
import contextlib
import http.server
import ssl
import subprocess
import threading
import time
import urllib.request
from datetime import UTC, datetime
from pathlib import Path

from control_plane import KUBELET_PORT, NODES, ControlPlane
from system import POLL_INTERVAL, SCRATCH, Json, spawn, start, wait_until

from kubelet.network import Network
from kubelet.runtime import CRUN, create_bundle, environment, exec_command
from kubelet.volumes import Volumes

# The kubelet takes up to a minute to update a volume, and up to five to restart a container.
SYNC_INTERVAL = 1
RESTART_BACKOFF = 1


def now() -> str:
    return datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


class Kubelet:
    def __init__(self, api: ControlPlane, images: dict[str, Path], logs: Path) -> None:
        self.api, self.images, self.logs = api, images, logs
        self.network, self.volumes = Network(api), Volumes(api)
        # All pods since the start, by UID.
        self.workers: dict[str, Pod] = {}
        self.pods = api.watch("/api/v1/pods", self.update)
        spawn(self.serve_logs)

    def update(self, pod: Json) -> None:
        uid = pod["metadata"]["uid"]
        if uid in self.workers:
            self.workers[uid].update(pod)
        elif "nodeName" in pod["spec"]:
            self.workers[uid] = Pod(self, pod)
            spawn(self.workers[uid].run)

    def worker(self, namespace: str, name: str) -> "Pod | None":
        """Returns None unless the pod exists and is scheduled."""
        pod = self.pods.get((namespace, name))
        return pod and self.workers.get(pod["metadata"]["uid"])

    def serve_logs(self) -> None:
        """The API server gets the log of a pod from here, for Helm's output."""
        kubelet = self

        class Logs(http.server.BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                _, route, namespace, name, _ = self.path.split("/")
                pod = kubelet.worker(namespace, name) if route == "containerLogs" else None
                self.send_response_only(200 if pod else 404)
                self.end_headers()
                self.wfile.write(pod.output().encode() if pod else b"")

        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(self.api.directory / "certificate.pem", self.api.directory / "key.pem")
        server = http.server.ThreadingHTTPServer(("0.0.0.0", KUBELET_PORT), Logs)
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        server.serve_forever()


class Pod:
    def __init__(self, kubelet: Kubelet, pod: Json) -> None:
        self.kubelet, self.spec = kubelet, pod["spec"]
        self.namespace, self.name, self.uid = (pod["metadata"][key] for key in ("namespace", "name", "uid"))
        self.path = f"/api/v1/namespaces/{self.namespace}/pods/{self.name}"
        # The logs of all pods with one name are in one file.
        self.log = kubelet.logs / self.namespace / f"{self.name}.log"
        self.log.touch()
        self.log_start = self.log.stat().st_size
        # By the kind of the probe and its result.
        self.probe_counts: collections.Counter[tuple[str, bool]] = collections.Counter()
        self.deleted = threading.Event()
        self.phase, self.is_ready, self.restarts, self.exit_code = "Pending", False, 0, None
        self.statuses = {
            each["name"]: {"name": each["name"], "image": each["image"], "restartCount": 0, "state": {"waiting": {}}}
            for each in self.spec.get("initContainers", []) + self.spec["containers"]
        }
        self.update(pod)

    def update(self, pod: Json) -> None:
        self.pod = pod
        if "deletionTimestamp" in pod["metadata"]:
            self.deleted.set()

    def note(self, event: str) -> None:
        with self.log.open("a") as file:
            print(f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%S.%fZ} kubelet: {event}", file=file)

    def output(self) -> str:
        lines = self.log.read_bytes()[self.log_start :].decode().splitlines(keepends=True)
        return "".join(line for line in lines if " kubelet: " not in line)

    def wait_for_probes(self, kind: str, result: bool, count: int) -> None:
        """Waits until `count` further probes have had this result."""
        target = self.probe_counts[kind, result] + count
        wait_until(f"{count} {kind} probes of {self.name} return {result}", lambda: self.probe_counts[kind, result] >= target)

    def run(self) -> None:
        (main,) = self.spec["containers"]
        self.sandbox, address = self.kubelet.network.attach(self.name)
        self.addresses = {"podIP": address, "hostIP": NODES[self.spec["nodeName"]]["address"], "startTime": now()}
        self.report()
        succeeded = all(self.run_container(each, each is main) for each in [*self.spec.get("initContainers", []), main])
        self.kubelet.network.detach(self.sandbox)
        self.phase = "Succeeded" if succeeded else "Failed"
        self.report()
        self.deleted.wait()
        options = {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}}
        self.kubelet.api.send("DELETE", self.path, options, tolerated=(404, 409))

    def run_container(self, container: Json, is_main: bool) -> bool:
        """Restarts the container by the pod's policy, and returns whether it has succeeded."""
        status, policy = self.statuses[container["name"]], self.spec["restartPolicy"]
        while bundle := self.prepare(container):
            self.bundle = bundle
            self.note(f"starting {container['name']} of {container['image']} at {self.addresses['podIP']}")
            process = start(self.log, *CRUN, "run", "--no-new-keyring", "--bundle", bundle, bundle.name)
            self.phase = "Running" if is_main else "Pending"
            status["state"] = {"running": {"startedAt": now()}}
            self.is_ready = is_main and "readinessProbe" not in container
            self.report()
            self.exit_code = self.supervise(container, bundle, process)
            self.note(f"exited with {self.exit_code}")
            status["state"] = {"terminated": {"exitCode": self.exit_code, "finishedAt": now()}}
            self.is_ready = False
            if self.deleted.is_set() or policy == "Never" or (self.exit_code == 0 and not (is_main and policy == "Always")):
                return self.exit_code == 0
            status["restartCount"] += 1
            self.restarts += 1
            self.report()
            self.deleted.wait(RESTART_BACKOFF)
        return False

    def prepare(self, container: Json) -> Path | None:
        """Waits for the ConfigMaps and Secrets of the container, unless the pod is deleted."""
        root = self.kubelet.images[container["image"].rpartition(":")[2]]
        while not self.deleted.is_set():
            pod = self.pod | {"status": self.addresses}
            try:
                mounts, variables = self.mount_volumes(), environment(pod, container, self.kubelet.volumes)
            except KeyError as missing:
                self.note(f"waiting for {missing}")
                self.deleted.wait(SYNC_INTERVAL)
            else:
                return create_bundle(pod, container, root, variables, mounts, self.sandbox)
        return None

    def mount_volumes(self) -> dict[str, Path]:
        directory, volumes = SCRATCH / "pods" / self.uid, self.spec.get("volumes", [])
        return {each["name"]: self.kubelet.volumes.mount(self.pod, each, directory / each["name"]) for each in volumes}

    def supervise(self, container: Json, bundle: Path, process: subprocess.Popen[bytes]) -> int:
        """Returns the exit code. A deletion or a failed liveness probe sends SIGTERM, and SIGKILL after the grace period."""
        exited, unhealthy = threading.Event(), threading.Event()
        probes = spawn(self.run_probes, container, bundle, exited, unhealthy)
        terminated, synced = None, time.monotonic()
        while process.poll() is None:
            grace = self.pod["metadata"].get("deletionGracePeriodSeconds", self.spec["terminationGracePeriodSeconds"])
            if terminated is None and (self.deleted.is_set() or unhealthy.is_set()) and self.signal(bundle, "TERM"):
                terminated = time.monotonic()
            if terminated is not None and time.monotonic() - terminated > grace:
                self.signal(bundle, "KILL")
            if time.monotonic() - synced > SYNC_INTERVAL:
                synced = time.monotonic()
                with contextlib.suppress(KeyError):
                    self.mount_volumes()
            time.sleep(POLL_INTERVAL)
        exited.set()
        probes.join()
        return process.returncode

    def signal(self, bundle: Path, name: str) -> bool:
        """Fails while the container is being created."""
        self.note(f"sending SIG{name}")
        return subprocess.run([*CRUN, "kill", bundle.name, name], capture_output=True).returncode == 0

    def run_probes(self, container: Json, bundle: Path, exited: threading.Event, unhealthy: threading.Event) -> None:
        started = time.monotonic()
        probes = {kind: container[f"{kind}Probe"] for kind in ("startup", "liveness", "readiness") if f"{kind}Probe" in container}
        due = {kind: started + probe.get("initialDelaySeconds", 0) for kind, probe in probes.items()}
        failures = dict.fromkeys(probes, 0)
        while due:
            kind = "startup" if "startup" in due else min(due, key=due.__getitem__)
            if exited.wait(max(0, due[kind] - time.monotonic())):
                return
            probe = probes[kind]
            due[kind] = time.monotonic() + probe["periodSeconds"]
            failures[kind] = 0 if self.probe(container, bundle, probe) else failures[kind] + 1
            self.probe_counts[kind, failures[kind] == 0] += 1
            has_failed = failures[kind] >= probe["failureThreshold"]
            if kind == "readiness" and (has_failed if self.is_ready else failures[kind] == 0):
                self.is_ready = not self.is_ready
                self.note("ready" if self.is_ready else "not ready")
                self.report()
            elif kind == "startup" and failures[kind] == 0:
                del due[kind]
            elif kind != "readiness" and has_failed and not self.deleted.is_set():
                self.note(f"the {kind} probe has failed")
                unhealthy.set()

    def probe(self, container: Json, bundle: Path, probe: Json) -> bool:
        timeout = probe["timeoutSeconds"]
        with contextlib.suppress(OSError, subprocess.TimeoutExpired):
            if "exec" in probe:
                command = exec_command(bundle, probe["exec"]["command"])
                return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=timeout).returncode == 0
            get = probe["httpGet"]
            port = {each.get("name"): each["containerPort"] for each in container["ports"]}.get(get["port"], get["port"])
            # The kubelet verifies no certificate.
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
            url = f"{get['scheme'].lower()}://{self.addresses['podIP']}:{port}{get['path']}"
            with urllib.request.urlopen(url, timeout=timeout, context=tls):
                return True
        return False

    def report(self) -> None:
        def statuses(key: str) -> list[Json]:
            return [self.statuses[each["name"]] | {"ready": self.is_ready} for each in self.spec.get(key, [])]

        ready = {"status": str(self.is_ready), "lastTransitionTime": now()}
        status = self.addresses | {
            "phase": self.phase,
            "conditions": [ready | {"type": "Ready"}, ready | {"type": "ContainersReady"}],
            "initContainerStatuses": statuses("initContainers"),
            "containerStatuses": statuses("containers"),
        }
        self.kubelet.api.send("PATCH", f"{self.path}/status", {"metadata": {"uid": self.uid}, "status": status}, tolerated=(404,))
