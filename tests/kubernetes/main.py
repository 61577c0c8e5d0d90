"""Runs the Helm chart on the real control plane of Kubernetes. README.md describes the suite."""

import argparse
import logging
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import traceback
from collections.abc import Callable
from pathlib import Path

from cluster import CHART, Cluster, Setup
from control_plane import ControlPlane
from kubelet.pods import Kubelet
from kubelet.runtime import unpack_image
from scenarios import PLAN
from system import ROOT, SCRATCH

LATENCY_MAX = 1.0

Scenario = Callable[[Cluster], None]


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", help="selects the scenarios whose CLUSTER/SCENARIO contains one of these")
    parser.add_argument("--binary", type=Path, required=True)
    parser.add_argument("--last-release-binary", type=Path, required=True)
    parser.add_argument("--older-release-binary", type=Path, required=True, help="a release with a lower metadata version")
    parser.add_argument("--report-latency", action="store_true", help=f"a write that takes over {LATENCY_MAX} s is no failure")
    parser.add_argument("--isolated-backend", help=argparse.SUPPRESS)
    return parser.parse_args()


def start_kubernetes(arguments: argparse.Namespace) -> Kubelet:
    is_isolated = os.getppid() == 1 and [name for _, name in socket.if_nameindex()] == ["lo"]
    if not is_isolated:
        sys.exit("the suite changes /etc and the network, so it needs namespaces of its own: omit --isolated-backend")
    # The shell starts this process in the background, where Ctrl-C is ignored.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    os.environ["PATH"] = f"{ROOT / '.deps/bin'}:{os.environ['PATH']}"
    os.environ["HOME"] = str(SCRATCH)
    for name in list(os.environ):
        if re.match(r"HELM_|KUBE|XDG_|ETCD_|.*_PROXY$", name.upper()):
            del os.environ[name]
    logs = Path(tempfile.mkdtemp(prefix="quorate-kubernetes-", dir="/var/tmp"))
    logs.chmod(0o755)
    print(f"{arguments.isolated_backend}: the logs are in {logs}")
    logging.Formatter.converter = time.gmtime
    logging.basicConfig(filename=logs / "clients.log", format="%(asctime)s %(message)s", level=logging.INFO)
    shutil.copytree(ROOT / CHART.relative_to(SCRATCH), CHART)
    version = re.search(r'appVersion: "(.*)"', (CHART / "Chart.yaml").read_text())[1]
    binaries = {version: arguments.binary, "last": arguments.last_release_binary, "older": arguments.older_release_binary}
    images = {tag: unpack_image(tag, binary) for tag, binary in binaries.items()}
    return Kubelet(ControlPlane(logs), images, logs)


def run_scenario(cluster: Cluster, scenario: Scenario) -> None:
    if not cluster.load:
        cluster.create()
    scenario(cluster)
    cluster.settle()
    cluster.check_exits()
    cluster.load.verify()


def run_isolated(arguments: argparse.Namespace, selected: list[tuple[Setup, Scenario]]) -> None:
    sys.stdout.reconfigure(line_buffering=True)
    began, kubelet = time.monotonic(), start_kubernetes(arguments)
    cluster, has_broken, failures = None, False, []
    for number, (setup, scenario) in enumerate(selected):
        name, started = f"{setup.name}/{scenario.__name__}", time.monotonic()
        if not cluster or cluster.setup is not setup or has_broken:
            if cluster:
                cluster.destroy()
            cluster, has_broken = Cluster(kubelet, setup, number), False
        logging.info("scenario %s in the namespace %s", name, cluster.namespace)
        cluster.latencies.clear()
        try:
            run_scenario(cluster, scenario)
        except Exception:
            has_broken = True
            print(f"{traceback.format_exc()}the logs of the pods are in {kubelet.logs / cluster.namespace}")
        slowest = max(cluster.latencies, default=0)
        has_failed = has_broken or (slowest >= LATENCY_MAX and not arguments.report_latency)
        failures += [name] * has_failed
        latency = f", the slowest of {len(cluster.latencies)} writes took {slowest:.2f} s" if slowest else ""
        print(f"{'FAILED' if has_failed else 'ok':6} {name}: {time.monotonic() - started:.0f} s{latency}")
    summary = f"{len(selected) - len(failures)} scenarios passed and {len(failures)} failed in {time.monotonic() - began:.0f} s"
    print(f"{arguments.isolated_backend}: {summary}", *failures, sep="\n  ")
    if not failures:
        shutil.rmtree(kubelet.logs, ignore_errors=True)
    # The clients have threads that outlive the interpreter.
    os._exit(bool(failures))


def main() -> None:
    arguments = parse_arguments()
    backends: dict[str, list[tuple[Setup, Scenario]]] = {}
    for setup, scenarios in PLAN:
        for scenario in scenarios:
            if any(part in f"{setup.name}/{scenario.__name__}" for part in arguments.names or [""]):
                backends.setdefault(setup.consensus, []).append((setup, scenario))
    if not backends:
        sys.exit("no scenario has such a name: tests/kubernetes/scenarios/__init__.py lists them")
    if arguments.isolated_backend:
        run_isolated(arguments, backends[arguments.isolated_backend])
    # The scenarios mostly wait for Kubernetes, so the backends run at once, each with a control plane.
    command = [ROOT / "packaging/image/isolate.sh", sys.executable, "-B", *sys.argv, "--isolated-backend"]
    processes = [subprocess.Popen([*command, backend]) for backend in backends]
    sys.exit(any([process.wait() for process in processes]))


if __name__ == "__main__":
    main()
