"""Stands in for the network plugin, the cluster's DNS and kube-proxy."""

import contextlib
import ipaddress
import itertools
import random
import select
import socket
import threading
from pathlib import Path

from control_plane import NODE_RANGE, NODES, SERVICE_RANGE, ControlPlane
from system import SCRATCH, Json, run, spawn

GATEWAY = ipaddress.ip_address("10.244.0.1")
# The name by which outside clients reach the nodes of Kubernetes.
NODES_HOST = "nodes.example.com"
# A directory is mounted, so that its hosts file can be replaced atomically.
DNS = SCRATCH / "dns"
RESOLVER = {"nsswitch.conf": "hosts: files\n", "host.conf": "multi on\n"}


def resolve_by_hosts_file(etc: Path, hosts: Path) -> None:
    for name, text in RESOLVER.items():
        (etc / name).write_text(text)
    (etc / "hosts").unlink(missing_ok=True)
    (etc / "hosts").symlink_to(hosts)


class Network:
    def __init__(self, api: ControlPlane) -> None:
        run("ip", "-batch", "-", stdin=f"""
            link add pods address 02:00:00:00:00:01 type bridge
            address add {GATEWAY}/16 dev pods
            link set pods up
            route add local {SERVICE_RANGE} dev lo
            route add local {NODE_RANGE} dev lo
        """)
        DNS.mkdir()
        resolve_by_hosts_file(Path("/etc"), DNS / "hosts")
        self.numbers = itertools.count(1)
        self.sandboxes: dict[str, tuple[str, str]] = {}
        self.listeners: dict[tuple[str, int], socket.socket] = {}
        self.backends: dict[tuple[str, int], list[tuple[str, int]]] = {}
        self.changed = threading.Event()
        self.services = api.watch("/api/v1/services", lambda _: self.changed.set())
        self.slices = api.watch("/apis/discovery.k8s.io/v1/endpointslices", lambda _: self.changed.set())
        spawn(self.follow_services)

    def attach(self, hostname: str) -> tuple[str, str]:
        """Returns a new network namespace and its address. No address is used twice."""
        number = next(self.numbers)
        sandbox, address = f"pod{number}", str(GATEWAY + number)
        run("ip", "-batch", "-", stdin=f"""
            netns add {sandbox}
            link add {sandbox} up master pods type veth peer name eth0 netns {sandbox}
        """)
        run("ip", "-netns", sandbox, "-batch", "-", stdin=f"""
            link set lo up
            address add {address}/16 dev eth0
            link set eth0 up
            route add default via {GATEWAY}
        """)
        self.sandboxes[sandbox] = address, hostname
        self.changed.set()
        return sandbox, address

    def detach(self, sandbox: str) -> None:
        del self.sandboxes[sandbox]
        self.changed.set()
        run("ip", "netns", "delete", sandbox)

    def follow_services(self) -> None:
        while self.changed.wait():
            self.changed.clear()
            hosts = [("127.0.0.1", "localhost"), (NODES["node-0"]["address"], NODES_HOST), *self.sandboxes.copy().values()]
            backends: dict[tuple[str, int], list[tuple[str, int]]] = {}
            for service in self.services.copy().values():
                hosts += self.names(service)
                backends |= self.routes(service)
            (DNS / "new").write_text("".join(f"{address} {names}\n" for address, names in hosts))
            (DNS / "new").replace(DNS / "hosts")
            self.backends = backends
            for address in self.listeners.keys() - backends.keys():
                self.listeners.pop(address).shutdown(socket.SHUT_RDWR)
            for address in backends.keys() - self.listeners.keys():
                self.listeners[address] = socket.create_server(address)
                spawn(self.accept, self.listeners[address], address)

    def endpoints(self, service: Json) -> list[tuple[Json, list[Json]]]:
        """Returns the ready endpoints, as the controller of EndpointSlices has determined them, with their ports."""
        return [
            (endpoint, endpoints["ports"] or [])
            for endpoints in self.slices.copy().values()
            if any(owner["uid"] == service["metadata"]["uid"] for owner in endpoints["metadata"].get("ownerReferences", []))
            for endpoint in endpoints["endpoints"] or []
            if endpoint["conditions"]["ready"]
        ]

    def names(self, service: Json) -> list[tuple[str, str]]:
        name, namespace = service["metadata"]["name"], service["metadata"]["namespace"]
        records = [(service["spec"]["clusterIP"], name)]
        if service["spec"]["clusterIP"] == "None":
            endpoints = [endpoint for endpoint, _ in self.endpoints(service)]
            records = [(each["addresses"][0], f"{each['hostname']}.{name}") for each in endpoints if "hostname" in each]
            records += [(each["addresses"][0], name) for each in endpoints]
        suffixes = [f".{namespace}.svc.cluster.local", f".{namespace}.svc", f".{namespace}", ""]
        return [(address, " ".join(name + suffix for suffix in suffixes)) for address, name in records]

    def routes(self, service: Json) -> dict[tuple[str, int], list[tuple[str, int]]]:
        """A Service without endpoints has no route, and so refuses connections."""
        routes: dict[tuple[str, int], list[tuple[str, int]]] = {}
        if service["spec"]["clusterIP"] == "None":
            return routes
        for port in service["spec"]["ports"]:
            targets = [
                (endpoint["addresses"][0], target["port"])
                for endpoint, ports in self.endpoints(service)
                for target in ports
                if target.get("name", "") == port.get("name", "")
            ]
            if targets:
                routes[service["spec"]["clusterIP"], port["port"]] = targets
            if targets and "nodePort" in port:
                routes["0.0.0.0", port["nodePort"]] = targets
        return routes

    def accept(self, listener: socket.socket, address: tuple[str, int]) -> None:
        with listener, contextlib.suppress(OSError):
            while True:
                spawn(self.forward, listener.accept()[0], address)

    def forward(self, client: socket.socket, address: tuple[str, int]) -> None:
        with client, contextlib.suppress(OSError, KeyError):
            with socket.create_connection(random.choice(self.backends[address])) as server:
                peers = {client: server, server: client}
                for each in peers:
                    each.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                while True:
                    for source in select.select(peers, [], [])[0]:
                        if not (data := source.recv(65536)):
                            return
                        peers[source].sendall(data)
