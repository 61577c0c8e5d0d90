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
        self.probe_results: dict[str, list[bool]] = collections.defaultdict(list)
        self.deleted = threading.Event()
        self.phase, self.is_ready, self.restarts, self.exit_code = "Pending", False, 0, None
        self.state: Json = {"waiting": {}}
        (self.container,) = self.spec["containers"]
        assert "initContainers" not in self.spec, "the stand-in lacks these"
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

    def next_probes(self, kind: str, count: int) -> list[bool]:
        """Waits for further probes, and returns their results."""
        results, first = self.probe_results[kind], len(self.probe_results[kind])
        wait_until(f"{self.name} has had {count} {kind} probes", lambda: len(results) >= first + count)
        return results[first:]

    def run(self) -> None:
        self.sandbox, address = self.kubelet.network.attach(self.name)
        self.addresses = {"podIP": address, "hostIP": NODES[self.spec["nodeName"]]["address"], "startTime": now()}
        self.report()
        while self.prepare() and self.run_container():
            self.restarts += 1
            self.report()
            self.deleted.wait(RESTART_BACKOFF)
        self.kubelet.network.detach(self.sandbox)
        self.phase = "Succeeded" if self.exit_code == 0 else "Failed"
        self.report()
        self.deleted.wait()
        options = {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}}
        self.kubelet.api.send("DELETE", self.path, options, tolerated=(404, 409))

    def prepare(self) -> bool:
        """Waits for the ConfigMaps and Secrets of the container. Returns False if the pod is deleted."""
        root = self.kubelet.images[self.container["image"].rpartition(":")[2]]
        while not self.deleted.is_set():
            pod = self.pod | {"status": self.addresses}
            try:
                mounts, variables = self.mount_volumes(), environment(pod, self.container, self.kubelet.volumes)
            except KeyError as missing:
                self.note(f"waiting for {missing}")
                self.deleted.wait(SYNC_INTERVAL)
            else:
                self.bundle = create_bundle(pod, self.container, root, variables, mounts, self.sandbox)
                return True
        return False

    def mount_volumes(self) -> dict[str, Path]:
        directory, volumes = SCRATCH / "pods" / self.uid, self.spec.get("volumes", [])
        return {each["name"]: self.kubelet.volumes.mount(self.pod, each, directory / each["name"]) for each in volumes}

    def run_container(self) -> bool:
        """Runs the container until it exits, and returns whether it has to restart."""
        self.note(f"starting {self.container['image']} at {self.addresses['podIP']}")
        process = start(self.log, *CRUN, "run", "--no-new-keyring", "--bundle", self.bundle, self.bundle.name)
        self.phase, self.state = "Running", {"running": {"startedAt": now()}}
        self.is_ready = "readinessProbe" not in self.container
        self.report()
        exited, unhealthy = threading.Event(), threading.Event()
        self.has_started = "startupProbe" not in self.container
        kinds = [kind for kind in ("startup", "liveness", "readiness") if f"{kind}Probe" in self.container]
        probes = [spawn(self.run_probe, kind, exited, unhealthy) for kind in kinds]
        self.supervise(process, unhealthy)
        exited.set()
        for probe in probes:
            probe.join()
        self.is_ready, self.exit_code = False, process.returncode
        self.state = {"terminated": {"exitCode": self.exit_code, "finishedAt": now()}}
        self.note(f"exited with {self.exit_code}")
        restarts = {"Always": True, "OnFailure": self.exit_code != 0, "Never": False}[self.spec["restartPolicy"]]
        return restarts and not self.deleted.is_set()

    def supervise(self, process: subprocess.Popen[bytes], unhealthy: threading.Event) -> None:
        """A deletion or a failed liveness probe sends SIGTERM, and SIGKILL after the grace period."""
        terminated, synced = None, time.monotonic()
        while process.poll() is None:
            grace = self.pod["metadata"].get("deletionGracePeriodSeconds", self.spec["terminationGracePeriodSeconds"])
            if terminated is None and (self.deleted.is_set() or unhealthy.is_set()) and self.signal("TERM"):
                terminated = time.monotonic()
            if terminated is not None and time.monotonic() - terminated > grace:
                self.signal("KILL")
            if time.monotonic() - synced > SYNC_INTERVAL:
                synced = time.monotonic()
                with contextlib.suppress(KeyError):
                    self.mount_volumes()
            time.sleep(POLL_INTERVAL)

    def signal(self, name: str) -> bool:
        """Fails while the container is being created."""
        self.note(f"sending SIG{name}")
        return subprocess.run([*CRUN, "kill", self.bundle.name, name], capture_output=True).returncode == 0

    def run_probe(self, kind: str, exited: threading.Event, unhealthy: threading.Event) -> None:
        probe, results, failures = self.container[f"{kind}Probe"], self.probe_results[kind], 0
        delay = probe.get("initialDelaySeconds", 0)
        while not exited.wait(delay):
            if kind != "startup" and not self.has_started:
                delay = POLL_INTERVAL
                continue
            results.append(self.probe(probe))
            if kind == "startup" and results[-1]:
                self.has_started = True
                return
            delay, failures = probe["periodSeconds"], 0 if results[-1] else failures + 1
            has_failed = failures >= probe["failureThreshold"]
            if kind == "readiness" and (has_failed if self.is_ready else results[-1]):
                self.is_ready = not self.is_ready
                self.note("ready" if self.is_ready else "not ready")
                self.report()
            elif kind != "readiness" and has_failed:
                self.note(f"the {kind} probe has failed")
                unhealthy.set()

    def probe(self, probe: Json) -> bool:
        timeout = probe["timeoutSeconds"]
        with contextlib.suppress(OSError, subprocess.TimeoutExpired):
            if "exec" in probe:
                command = exec_command(self.bundle, probe["exec"]["command"])
                return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=timeout).returncode == 0
            get = probe["httpGet"]
            port = {each.get("name"): each["containerPort"] for each in self.container["ports"]}.get(get["port"], get["port"])
            # The kubelet verifies no certificate.
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
            url = f"{get['scheme'].lower()}://{self.addresses['podIP']}:{port}{get['path']}"
            with urllib.request.urlopen(url, timeout=timeout, context=tls):
                return True
        return False

    def report(self) -> None:
        ready = {"status": str(self.is_ready), "lastTransitionTime": now()}
        container = {key: self.container[key] for key in ("name", "image")}
        status = self.addresses | {
            "phase": self.phase,
            "conditions": [ready | {"type": "Ready"}, ready | {"type": "ContainersReady"}],
            "containerStatuses": [container | {"ready": self.is_ready, "restartCount": self.restarts, "state": self.state}],
        }
        patch = {"metadata": {"uid": self.uid}, "status": status}
        if self.kubelet.api.send("PATCH", f"{self.path}/status", patch, tolerated=(404, 422)) == 422:
            # The UID is invalid if a successor has the name. Any other invalid field is a fault.
            wait_until(f"{self.name} is replaced", lambda: self.kubelet.worker(self.namespace, self.name) is not self)
