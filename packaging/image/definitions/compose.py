"""Runs a compose file with Docker Compose on a Podman service. It works only inside of packaging/image/isolate.sh."""

import json
import os
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[3]
COMPOSE = str(ROOT / ".deps/bin/docker-compose")
HOSTS = Path("/etc/hosts")
LOCALHOST = "127.0.0.1 localhost\n"
TIMEOUT_SECONDS = 120


class Failure(Exception):
    """A definition does not behave as expected."""


def expect(found: object, expected: object, subject: str) -> None:
    if found != expected:
        raise Failure(f"{subject}: {found!r} instead of {expected!r}")


def eventually(condition: Callable[[], object], subject: str) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise Failure(f"timed out waiting for {subject}")
        time.sleep(0.5)


def run(*command: str) -> str:
    done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
    if done.returncode != 0:
        raise Failure(f"{' '.join(command)} has failed: {done.stderr.strip()}")
    return done.stdout


@contextmanager
def engine(archive: str) -> Iterator[None]:
    """Loads the image, and points Compose at a Podman service in the temporary directory."""
    socket = Path(os.environ["TMPDIR"]) / "podman.sock"
    run("podman", "pull", "--quiet", f"docker-archive:{archive}")
    # The user's Docker configuration could select another engine.
    (socket.parent / "config.json").write_text("{}")
    os.environ.pop("DOCKER_CONTEXT", None)
    os.environ.update(DOCKER_HOST=f"unix://{socket}", DOCKER_CONFIG=str(socket.parent))
    command = ["podman", "system", "service", "--time", "0", f"unix://{socket}"]
    with subprocess.Popen(command, stderr=subprocess.DEVNULL) as service:
        try:
            eventually(socket.exists, "the Podman service")
            yield
        finally:
            service.terminate()


class Project:
    """A compose file. Changes to `services` take effect at the next `up`."""

    def __init__(self, file: Path) -> None:
        self.model = json.loads(run(COMPOSE, "--project-name", "test", "--file", str(file), "config", "--format", "json"))
        self.services: dict[str, Any] = self.model["services"]
        self.file = Path(os.environ["TMPDIR"]) / "compose.json"
        self.command = [COMPOSE, "--progress", "quiet", "--file", str(self.file)]

    def up(self) -> None:
        """Starts the services, and makes their names resolve for clients outside of the containers."""
        self.file.write_text(json.dumps(self.model))
        # Podman copies this file into new containers.
        HOSTS.write_text(LOCALHOST)
        with subprocess.Popen([*self.command, "up", "--detach"], stderr=subprocess.PIPE, text=True) as compose:
            try:
                eventually(lambda: self._has_ended(compose), "compose up")
            finally:
                compose.kill()
            if compose.returncode != 0:
                raise Failure(f"compose up has failed: {compose.communicate()[1].strip()}")
        lines = [
            f"{network['IPAddress']} {container['Config']['Hostname']} {' '.join(network['Aliases'])}\n"
            for container in self.containers().values()
            for network in container["NetworkSettings"]["Networks"].values()
            if network["IPAddress"]
        ]
        HOSTS.write_text(LOCALHOST + "".join(lines))

    def _has_ended(self, compose: subprocess.Popen[str]) -> bool:
        """Podman has no timer for health checks here, so this runs the checks that Compose waits for."""
        for service in self.services.values():
            for name, dependency in service.get("depends_on", {}).items():
                if dependency["condition"] == "service_healthy":
                    self._passes_health_check(name)
        return compose.poll() is not None

    def _container_name(self, service: str) -> str:
        return str(self.services[service].get("container_name", f"test-{service}-1"))

    def _passes_health_check(self, service: str) -> bool:
        """Uses `quorate health` if the definition has no check."""
        name = self._container_name(service)
        has_check = "healthcheck" in self.services[service]
        command = ["healthcheck", "run", name] if has_check else ["exec", name, "quorate", "health"]
        return subprocess.run(["podman", *command], capture_output=True).returncode == 0

    def containers(self) -> dict[str, Any]:
        found = json.loads(run("podman", "container", "inspect", *map(self._container_name, self.services)))
        return dict(zip(self.services, found, strict=True))

    def exit_code(self, service: str) -> int | None:
        state = self.containers()[service]["State"]
        return None if state["Running"] else int(state["ExitCode"])

    def wait_for_exit(self, service: str) -> int | None:
        eventually(lambda: self.exit_code(service) is not None, f"{service} to exit")
        return self.exit_code(service)

    def wait_until_healthy(self, service: str) -> None:
        def is_healthy() -> bool:
            expect(self.exit_code(service), None, f"the exit code of {service}")
            return self._passes_health_check(service)

        eventually(is_healthy, f"the health check of {service}")

    def log(self, service: str) -> str:
        command = ["podman", "logs", self._container_name(service)]
        return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True).stdout

    def down(self, *options: str) -> None:
        run(*self.command, "down", *options)
