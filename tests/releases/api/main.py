"""Compares the public API of the library crates with that of a release, or records it for a new release."""

import argparse
import json
import os
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

import listing
from compare import Rules, violations
from rustdoc import FLAGS, WRAPPER, ApiError, Crates

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
SETTINGS = tomllib.loads((HERE / "rules.toml").read_text())
VERSIONS = HERE.parent / "versions.txt"
CARGO = os.environ.get("CARGO", "cargo")


def document(source: Path) -> Crates:
    """Runs rustdoc on the workspace. With the packages and the profile of `make docs`, cargo checks no crate again."""
    command = [CARGO, "metadata", "--locked", "--no-deps", "--format-version", "1"]
    metadata = json.loads(subprocess.run(command, cwd=source, check=True, stdout=subprocess.PIPE).stdout)
    targets = [target for package in metadata["packages"] for target in package["targets"]]
    libraries = {target["name"] for target in targets if {"lib", "rlib"} & set(target["kind"])}
    crates = sorted(libraries - set(SETTINGS["unchecked"]))
    # A target directory of its own keeps cargo from removing the HTML documentation.
    output = Path(metadata["target_directory"]) / "api"
    shutil.rmtree(output, ignore_errors=True)
    environment = os.environ | {
        "API_CRATES": " ".join(crates),
        "CARGO_BUILD_BUILD_DIR": metadata["build_directory"],
        "RUSTDOC": str(WRAPPER),
        "RUSTDOCFLAGS": " ".join(FLAGS),
    }
    command = [CARGO, "doc", "--locked", "--workspace", "--no-deps", "--target-dir", str(output)]
    subprocess.run(command, cwd=source, env=environment, check=True)
    return Crates(output / "doc" / f"{crate}.json" for crate in crates)


def new_version(source: Path, versions: str) -> str:
    """Returns the version of the workspace, which must be that of no recorded release."""
    version: str = tomllib.loads((source / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    for line in versions.splitlines():
        if not line.startswith("#") and line.split()[1:] == [version]:
            raise ApiError(f"release {line.split()[0]} has the version {version}: raise the version in Cargo.toml")
    return version


def check(release: str) -> None:
    file, versions = HERE / f"{release}.txt", VERSIONS.read_text()
    if not file.exists() or versions.splitlines()[-1].split()[0] != release:
        raise ApiError(f"{release} is not the last recorded release: see {VERSIONS.relative_to(ROOT)} and `make record-api`")
    new_version(ROOT, versions)
    released = listing.from_text(file.read_text())
    current = listing.entries_of(document(ROOT), released)
    if found := violations(released, current, Rules(SETTINGS["guaranteed"], SETTINGS["gains"])):
        print(*found, sep="\n")
        raise ApiError(f"these changes since {release} break the rule in {HERE.relative_to(ROOT)}/rules.toml")
    print(f"The {len(released)} public items of {release} are intact.")


def record(release: str, source: Path | None) -> None:
    if source is None:
        command = ["git", "diff", "--quiet", release, "--", "*.rs", "*Cargo.toml", "Cargo.lock"]
        if subprocess.run(command, cwd=ROOT, check=False).returncode != 0:
            raise ApiError(f"the Rust code differs from that of {release}: check it out, or name a copy of it with --source")
    source = source or ROOT
    version = new_version(source, VERSIONS.read_text())
    text = listing.to_text(listing.entries_of(document(source), []))
    for earlier in HERE.glob("*.txt"):
        earlier.unlink()
    (HERE / f"{release}.txt").write_text(f"# The public API of {release}, from `make record-api`. See listing.py.\n{text}")
    with VERSIONS.open("a") as versions:
        versions.write(f"{release} {version}\n")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("check").add_argument("release", help="the commit of the last release")
    recording = commands.add_parser("record")
    recording.add_argument("release", help="the commit of the new release")
    recording.add_argument("--source", type=Path, help="a copy of that commit, instead of this checkout")
    arguments = parser.parse_args()
    try:
        if arguments.command == "check":
            check(arguments.release)
        else:
            record(arguments.release, arguments.source)
    except (ApiError, subprocess.CalledProcessError) as error:
        sys.exit(f"error: {error}")


if __name__ == "__main__":
    main()
