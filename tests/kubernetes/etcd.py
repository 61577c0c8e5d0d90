"""An etcd of one member, for Kubernetes or for a cluster of Quorate."""

import contextlib
import json
import secrets
import subprocess
import urllib.request
from pathlib import Path

from system import SCRATCH, Json, start, wait_until


def start_etcd(name: str, url: str, logs: Path, *options: str) -> subprocess.Popen[bytes]:
    """It also uses the port after that of `url`. Its hashes of passwords are cheap, because it shares the cores with all pods."""
    return start(
        logs / f"{name}.log", "etcd", f"--data-dir={SCRATCH / name}", "--bcrypt-cost=4", f"--listen-client-urls={url}",
        f"--advertise-client-urls={url}", f"--listen-peer-urls=http://127.0.0.1:{int(url.rpartition(':')[2]) + 1}", *options,
    )


def enable_etcd_login(url: str) -> str:
    """Returns the password of the user root."""

    def post(path: str, body: Json) -> bool:
        with contextlib.suppress(OSError), urllib.request.urlopen(f"{url}/v3/auth/{path}", json.dumps(body).encode()):
            return True
        return False

    password = secrets.token_hex()
    wait_until("etcd has a user", lambda: post("user/add", {"name": "root", "password": password}))
    assert post("user/grant", {"user": "root", "role": "root"}) and post("enable", {})
    return password
