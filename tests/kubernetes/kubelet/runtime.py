"""Turns a container of a pod into a bundle for crun, and runs commands in it."""

import json
import math
import re
import tempfile
from pathlib import Path

from system import ROOT, SCRATCH, Json, run

from kubelet.network import DNS, resolve_by_hosts_file
from kubelet.volumes import Volumes, field

CRUN = ["crun", "--cgroup-manager=disabled"]
IMAGE = json.loads((ROOT / "packaging/image/config.json").read_text())
BUNDLES = SCRATCH / "bundles"
UNITS = {"": 1, "m": 1e-3, "k": 1e3, "M": 1e6, "G": 1e9, "Ki": 2**10, "Mi": 2**20, "Gi": 2**30}


def unpack_image(tag: str, binary: Path) -> Path:
    """Returns the root directory of Quorate's image with this binary."""
    root, layer = SCRATCH / "images" / tag, SCRATCH / "layer.tar"
    root.mkdir(parents=True)
    run(ROOT / "packaging/image/rootfs.sh", binary, layer)
    run("tar", "--extract", "--file", layer, "--directory", root)
    layer.unlink()
    resolve_by_hosts_file(root / "etc", Path("/run/dns/hosts"))
    return root


def quantity(text: str) -> float:
    number = text.rstrip("mkMGKi")
    return float(number) * UNITS[text.removeprefix(number)]


def expand(text: str, variables: dict[str, str]) -> str:
    return re.sub(r"\$\$|\$\((.*?)\)", lambda match: "$" if match[0] == "$$" else variables.get(match[1], match[0]), text)


def environment(pod: Json, container: Json, volumes: Volumes) -> dict[str, str]:
    """Raises KeyError if a ConfigMap, a Secret or its key is missing."""
    assert "envFrom" not in container, "envFrom is not supported"
    variables: dict[str, str] = {}
    for variable in container.get("env", []):
        ((kind, source),) = variable.get("valueFrom", {"value": variable.get("value", "")}).items()
        if kind == "value":
            value = expand(source, variables)
        elif kind == "fieldRef":
            value = field(pod, source["fieldPath"])
        elif kind == "resourceFieldRef":
            bound, resource = source["resource"].split(".")
            amount = container["resources"].get(bound, {}).get(resource, "0")
            value = str(math.ceil(quantity(amount) / (quantity(source["divisor"]) or 1)))
        else:
            data = volumes.data(kind.removesuffix("KeyRef"), pod["metadata"]["namespace"], source["name"])
            value = data[source["key"]].decode()
        variables[variable["name"]] = value
    return variables


def create_bundle(pod: Json, container: Json, root: Path, variables: Json, mounts: dict[str, Path], sandbox: str) -> Path:
    """The name of the bundle is the id of the container."""

    def bind(source: Path, destination: str, is_read_only: bool = True) -> Json:
        options = ["rbind", "ro" if is_read_only else "rw"]
        return {"type": "bind", "source": str(source), "destination": destination, "options": options}

    security = pod["spec"].get("securityContext", {}) | container.get("securityContext", {})
    user, group = map(int, IMAGE["User"].split(":"))
    default_arguments = [] if "command" in container else IMAGE["Cmd"]
    command = container.get("command", IMAGE["Entrypoint"]) + container.get("args", default_arguments)
    bundle = BUNDLES / "_".join([pod["metadata"]["namespace"], pod["metadata"]["name"], container["name"]])
    bundle.mkdir(parents=True, exist_ok=True)
    (bundle / "config.json").write_text(json.dumps({
        "ociVersion": "1.0.0",
        "hostname": pod["metadata"]["name"],
        "root": {"path": str(root), "readonly": True},
        "process": {
            "args": [expand(word, variables) for word in command],
            "env": IMAGE["Env"] + [f"{name}={value}" for name, value in variables.items()],
            "cwd": container.get("workingDir", IMAGE["WorkingDir"]),
            "user": {
                "uid": security.get("runAsUser", user),
                "gid": security.get("runAsGroup", group),
                "additionalGids": [security["fsGroup"]] if "fsGroup" in security else [],
            },
            "capabilities": {},
            "noNewPrivileges": True,
        },
        "mounts": [
            {"type": "proc", "source": "proc", "destination": "/proc"},
            {"type": "tmpfs", "source": "tmpfs", "destination": "/dev", "options": ["mode=755"]},
            {"type": "sysfs", "source": "sysfs", "destination": "/sys", "options": ["ro"]},
            bind(DNS, "/run/dns"),
            # A binary for development is linked dynamically.
            *(bind(Path(path), path) for path in ("/lib", "/lib64") if Path(path).exists()),
            *(
                bind(mounts[each["name"]], each["mountPath"], each.get("readOnly", False))
                for each in container.get("volumeMounts", [])
            ),
        ],
        "linux": {
            "namespaces": [
                {"type": "network", "path": f"/run/netns/{sandbox}"},
                *({"type": kind} for kind in ("pid", "mount", "ipc", "uts")),
            ],
        },
    }))
    return bundle


def exec_command(bundle: Path, arguments: list[str]) -> list[str]:
    """Returns a command that runs `arguments` in the container, with its user and its environment."""
    process = json.loads((bundle / "config.json").read_text())["process"] | {"args": arguments}
    with tempfile.NamedTemporaryFile("w", dir=bundle, delete=False) as file:
        json.dump(process, file)
    return [*CRUN, "exec", "--process", file.name, bundle.name]
