"""Stands in for a storage driver with local disks, and for the kubelet's volumes of ConfigMaps and Secrets."""

import base64
import os
import shutil
import tempfile
from pathlib import Path

from control_plane import ControlPlane
from system import SCRATCH, Json, wait_until

DISKS = SCRATCH / "disks"


def field(pod: Json, path: str) -> str:
    """Evaluates a `fieldPath` of the downward API, such as `metadata.labels['key']`."""
    path, _, key = path.removesuffix("']").partition("['")
    section, name = path.split(".")
    return pod[section].get(name, {}).get(key, "") if key else pod[section][name]


class Volumes:
    def __init__(self, api: ControlPlane) -> None:
        self.api = api
        api.send("POST", "/apis/storage.k8s.io/v1/storageclasses", {
            "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
            "provisioner": "example.com/local",
            "volumeBindingMode": "WaitForFirstConsumer",
        })
        self.claims = api.watch("/api/v1/persistentvolumeclaims", self.provision)
        self.sources = {"configMap": api.watch("/api/v1/configmaps"), "secret": api.watch("/api/v1/secrets")}
        self.written: dict[Path, dict[str, tuple[bytes, int]]] = {}

    def provision(self, claim: Json) -> None:
        metadata = claim["metadata"]
        node, disk = metadata.get("annotations", {}).get("volume.kubernetes.io/selected-node"), DISKS / metadata["uid"]
        if not node or disk.exists():
            return
        (disk / "lost+found").mkdir(0o700, parents=True)
        affinity = {"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}
        self.api.send("POST", "/api/v1/persistentvolumes", {
            "metadata": {"name": disk.name},
            "spec": {
                "storageClassName": "local",
                "accessModes": claim["spec"]["accessModes"],
                "capacity": claim["spec"]["resources"]["requests"],
                "claimRef": {key: metadata[key] for key in ("namespace", "name", "uid")},
                "local": {"path": str(disk)},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [affinity]}]}},
            },
        })

    def disk(self, namespace: str, claim: str) -> Path:
        return DISKS / wait_until(f"{claim} is bound", lambda: self.claims[namespace, claim]["spec"].get("volumeName"))

    def data(self, kind: str, namespace: str, name: str) -> dict[str, bytes]:
        """Raises KeyError if the ConfigMap or the Secret does not exist."""
        decode = base64.b64decode if kind == "secret" else str.encode
        return {key: decode(value) for key, value in self.sources[kind][namespace, name].get("data", {}).items()}

    def mount(self, pod: Json, volume: Json, directory: Path) -> Path:
        """Creates or updates a volume, and returns its directory. Raises KeyError if a source is missing."""
        group = pod["spec"].get("securityContext", {}).get("fsGroup")
        if claim := volume.get("persistentVolumeClaim"):
            directory = self.disk(pod["metadata"]["namespace"], claim["claimName"])
            if group is not None:
                os.chown(directory, 0, group)
                directory.chmod(0o2775)
            return directory
        directory.mkdir(parents=True, exist_ok=True)
        (kind,) = volume.keys() - {"name"}
        files = self.files(pod, kind, volume[kind])
        if self.written.get(directory) != files:
            swap(directory, files, group)
            self.written[directory] = files
        return directory

    def files(self, pod: Json, kind: str, options: Json) -> dict[str, tuple[bytes, int]]:
        """Returns the content and the mode of each file."""
        mode = options.get("defaultMode", 0o644)
        if kind == "downwardAPI":
            return {item["path"]: (field(pod, item["fieldRef"]["fieldPath"]).encode(), mode) for item in options["items"]}
        assert kind in self.sources, f"volumes of the kind {kind} are not supported"
        key = pod["metadata"]["namespace"], options.get("name") or options["secretName"]
        if options.get("optional") and key not in self.sources[kind]:
            return {}
        data = self.data(kind, *key)
        items = options.get("items") or [{"key": key, "path": key} for key in data]
        return {item["path"]: (data[item["key"]], item.get("mode", mode)) for item in items}


def swap(directory: Path, files: dict[str, tuple[bytes, int]], group: int | None) -> None:
    """Replaces all files at once, as the kubelet does: each is a link through `..data`."""
    version, link = Path(tempfile.mkdtemp(prefix="..", dir=directory)), directory / "..data"
    version.chmod(0o755)
    for name, (content, mode) in files.items():
        file = version / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content)
        os.chown(file, 0, group or 0)
        file.chmod(mode if group is None else mode | 0o440)
    previous = link.resolve() if link.exists() else None
    (directory / "..data_tmp").symlink_to(version.name)
    (directory / "..data_tmp").replace(link)
    for entry in version.iterdir():
        if not (directory / entry.name).is_symlink():
            (directory / entry.name).symlink_to(f"..data/{entry.name}")
    if previous:
        shutil.rmtree(previous)
