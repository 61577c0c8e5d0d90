#!/usr/bin/env python3
"""Prints the CycloneDX SBOM of the binary `quorate`. The arguments select target and features, as for cargo.

A first argument `--tools` adds the programs of the image `quorate:tools`.
"""

import json
import re
import subprocess
import sys
import tomllib
from pathlib import Path
from urllib.parse import quote

ROOT = Path(__file__).resolve().parent.parent
TREE_LINE = re.compile(r"(\d+)(\S+) v([^ |]+).*\|(.*)\|")

DEBIAN_LICENCES = {"bash": "GPL-3.0-or-later", "busybox": "GPL-2.0-only", "glibc": "LGPL-2.1-or-later"}


def linked_crates(cargo_options):
    """Yields depth, name, version and licence, depth first. `cargo metadata` would add the features of the tests."""
    command = ["cargo", "tree", "--locked", "--package=quorate", "--edges=normal,no-proc-macro"]
    command += ["--prefix=depth", "--format={p}|{l}|", "--color=never", *cargo_options]
    for line in subprocess.check_output(command, cwd=ROOT, text=True).splitlines():
        depth, name, version, licence = TREE_LINE.match(line).groups()
        yield int(depth), name, version, licence


def checksums():
    packages = tomllib.loads((ROOT / "Cargo.lock").read_text())["package"]
    return {(package["name"], package["version"]): package.get("checksum") for package in packages}


def component(name, version, licence, checksum):
    reference = f"pkg:cargo/{name}@{quote(version)}"
    described = {"type": "library", "bom-ref": reference, "name": name, "version": version}
    if licence:
        # Old manifests separate alternatives with a slash, which SPDX does not permit.
        described["licenses"] = [{"expression": re.sub(r"\s*/\s*", " OR ", licence)}]
    # The crates of this workspace are in no registry.
    if checksum:
        described["purl"] = reference
        described["hashes"] = [{"alg": "SHA-256", "content": checksum}]
    return described


def debian_components():
    """Yields the source packages of the static bash and busybox, and of the C library in them."""
    command = ["dpkg-query", "--show", "--showformat=${source:Package} (= ${source:Version}), ${Built-Using}\n"]
    sources = subprocess.check_output([*command, "bash-static", "busybox-static"], text=True)
    for name, version in re.findall(r"(\S+) \(= (\S+)\)", sources):
        reference = f"pkg:deb/debian/{name}@{quote(version)}?arch=source"
        yield component(name, version, DEBIAN_LICENCES.get(name), None) | {"bom-ref": reference, "purl": reference}


def main():
    has_tools = sys.argv[1:2] == ["--tools"]
    locked = checksums()
    components, dependencies, ancestors = {}, {}, []
    for depth, name, version, licence in linked_crates(sys.argv[1 + has_tools :]):
        described = component(name, version, licence, locked[name, version])
        reference = described["bom-ref"]
        components[reference] = described
        dependencies.setdefault(reference, set())
        del ancestors[depth:]
        if ancestors:
            dependencies[ancestors[-1]].add(reference)
        ancestors.append(reference)
    application = components.pop(ancestors[0]) | {"type": "application"}
    # The build of openssl-sys compiles the sources that another crate carries.
    for (name, version), checksum in locked.items():
        if name == "openssl-src":
            sources = component(name, version, "Apache-2.0", checksum)
            components[sources["bom-ref"]] = sources
            dependencies[sources["bom-ref"]] = set()
            dependencies[application["bom-ref"]].add(sources["bom-ref"])
    if has_tools:
        components |= {described["bom-ref"]: described for described in debian_components()}
    bom = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"component": application},
        "components": [components[reference] for reference in sorted(components)],
        "dependencies": [{"ref": crate, "dependsOn": sorted(used)} for crate, used in sorted(dependencies.items())],
    }
    print(json.dumps(bom, indent=2))


if __name__ == "__main__":
    main()
