"""Installing, connecting and uninstalling."""

import http.client
import socket
import ssl

from cluster import CHART, Cluster, options
from confluent_kafka.admin import AdminClient
from kubelet.network import NODES_HOST
from load import LOGGER
from system import wait_until


def install_and_test(cluster: Cluster) -> None:
    racks = {broker.id: broker.rack for broker in cluster.admin.describe_cluster().result().nodes}
    assert sorted(racks.values()) == ["zone-a", "zone-b", "zone-c"], racks
    assert "Succeeded" in cluster.documented("helm test")
    cluster.check_doctor()
    if cluster.setup.is_secured:
        stranger = AdminClient(cluster.client | {"sasl.password": "wrong", "error_cb": (errors := []).append}, logger=LOGGER)
        wait_until("a wrong password is refused", lambda: stranger.poll(0) and "Authentication failed" in str(errors))


def outside_client(cluster: Cluster) -> None:
    client = cluster.client | {"bootstrap.servers": f"{NODES_HOST}:30000"}
    admin = AdminClient(client, logger=LOGGER)
    addresses = {node: (broker.host, broker.port) for node, broker in admin.list_topics(timeout=30).brokers.items()}
    assert addresses == {node: (NODES_HOST, 30000 + node) for node in (1, 2, 3)}, addresses
    with cluster.further_load("outside", [[1, 2, 3], [2, 3, 1], [3, 1, 2]], client):
        pass


def console_and_labels(cluster: Cluster) -> None:
    """On an open cluster. Kubernetes would refuse a label that changes a selector."""
    output = cluster.refused_upgrade({"instance": "other"})
    assert "the volumes belong to the instance quorate" in output, output
    output = cluster.refused_upgrade({"fullnameOverride": "other"})
    assert "the volumes have the name quorate" in output, output
    cluster.upgrade({"console.enabled": True, "commonLabels.team": "shop", "config": {"quorate.console.hosts": "proxy.example"}})
    assert all(pod["metadata"]["labels"]["team"] == "shop" for pod in cluster.nodes().values())
    service = f"quorate-console.{cluster.namespace}.svc"
    for host, status in {service: 200, cluster.host: 200, "quorate": 200, "proxy.example": 200, "other.example": 403}.items():
        connection = http.client.HTTPConnection(service, 9644, timeout=30)
        connection.request("GET", "/topics", headers={"Host": host})
        assert connection.getresponse().status == status, host
        connection.close()


def presents(cluster: Cluster, host: str, port: int, file: str) -> bool:
    """Returns whether a listener has the certificate of this file."""
    tls = ssl.create_default_context(cafile=cluster.directory / "ca.crt")
    tls.load_cert_chain(cluster.directory / "tls.crt", cluster.directory / "tls.key")
    with tls.wrap_socket(socket.create_connection((host, port)), server_hostname=host) as connection:
        return connection.getpeercert(binary_form=True) == ssl.PEM_cert_to_DER_cert((cluster.directory / file).read_text())


def renewed_certificate(cluster: Cluster) -> None:
    hosts = [f"quorate-{node}.quorate-nodes.{cluster.namespace}.svc.cluster.local" for node in (1, 2, 3)]
    listeners = [(host, port) for host in hosts for port in (9092, 9093, 9094, 9095, 9644)]
    with cluster.no_pod_stops(), cluster.undisturbed():
        cluster.issue_certificate()
        secret = cluster.documented("create secret", "--dry-run=client", "--output=json")
        cluster.kubectl("replace", "--filename=-", stdin=secret)
        wait_until("all listeners have the certificate", lambda: all(presents(cluster, *each, "tls.crt") for each in listeners))
    cluster.check_doctor()


def first_users_and_outside_certificate(cluster: Cluster) -> None:
    """These values restart both the controllers and the brokers."""
    cluster.create_tls_secret("outside", f"DNS:{NODES_HOST}")
    cluster.kubectl("create", "secret", "generic", "users", "--from-literal=users=SCRAM-SHA-512=[name=bob,password=secret]")
    with cluster.undisturbed():
        cluster.upgrade({"security.firstUsersSecret": "users", "external.tlsSecret": "outside"})
    assert presents(cluster, NODES_HOST, 30000, "outside.crt")
    login = {"bootstrap.servers": f"{NODES_HOST}:30000", "sasl.username": "bob", "sasl.password": "secret"}
    assert len(AdminClient(cluster.client | login, logger=LOGGER).list_topics(timeout=30).brokers) == 3


def equal_renderings(cluster: Cluster) -> None:
    """With access to the API server, where a template could look objects up."""
    first, second = (cluster.helm("template", "quorate", CHART, "--dry-run=server", *options(cluster.values)) for _ in range(2))
    assert first == second
    with cluster.no_pod_stops():
        cluster.upgrade({})


def misspelled_key(cluster: Cluster) -> None:
    values = cluster.values | {"config": {"log.retention.hors": 1}, "external.nodePort": 31000}
    output = cluster.helm("install", "misspelled", CHART, "--wait", *options(values), fails=True)
    assert "log.retention.hors" in output, output
    assert "misspelled" not in cluster.kubectl("get", "statefulsets", "--output=name")


def reinstall_on_same_claims(cluster: Cluster) -> None:
    cluster.uninstall()
    cluster.install()


def old_prefix(cluster: Cluster) -> None:
    """New volumes with the metadata of an earlier installation. It ends with a new cluster, and a new load."""
    cluster.load.verify()
    cluster.load.stop()

    def delete_installation() -> None:
        cluster.uninstall()
        cluster.kubectl("delete", "persistentvolumeclaims", "--all")

    delete_installation()
    cluster.helm("install", "quorate", CHART, *options(cluster.values))
    pods = [cluster.pod(node) for node in (1, 2, 3)]
    remedy = "set another consensus.etcd.prefix"
    waiting = wait_until("a log names the prefix", lambda: [pod for pod in pods if remedy in pod.output()])
    assert not any(waiting[0].next_probes("readiness", 2))
    delete_installation()
    cluster.values["etcd.prefix"] = "/quorate/second"
    cluster.install()
    assert "orders" not in cluster.quorate("topic", "list")
    cluster.start_load()
