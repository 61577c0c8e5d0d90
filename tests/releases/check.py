"""Runs every suite of the Makefile on the last commit, and prints one table. CONTRIBUTING.md describes its use."""

import argparse
import fcntl
import hashlib
import json
import os
import re
import signal
import subprocess
import sys
import time
from dataclasses import asdict, dataclass
from pathlib import Path

# The measurements use the binary of `cargo install --git`, so that it is optimized only once.
INSTALLED = "QUORATE_BINARY=target/installed/bin/quorate test-install"

# The arguments of make; the last one names the suite. The suites that rewrite pages follow those that test the pages.
SUITES = [
    "test",
    "check",
    "book",
    "test-rest",
    "test-long",
    "conformance",
    "sanitize",
    "compare",
    "certificates",
    "kerberos",
    "tools",
    "queues",
    "schemas",
    "console-test",
    "librdkafka",
    "applications",
    "CLIENTS=all migration",
    "tiered",
    "power-cuts",
    "upgrade",
    "kubernetes",
    "arm",
    "package package-test",
    "scale",
    "FIRST_SEED={seed} SIMULATION_RESUME={log} simulate",
    "clients",
    "screenshots",
    f"{INSTALLED} soak",
    f"{INSTALLED} backends",
    f"{INSTALLED} bench",
]

# The suites write their results to these files, which therefore do not count as code.
RESULT_FILES = re.compile(r"README\.md|docs/(benchmarks\.md|clients\.md|console\.png|performance\.md|performance/.*)")

# These would select a part of a suite, another binary or another broker, or overwrite what a test expects.
SELECTORS = re.compile(
    r"APIS|APPLICATIONS|ARGS|(QUORATE_(LOAD_)?)?BINARY|ARCH|BROKER|CASES|CLIENTS|FLOWS|NAME|PLANTED|STEPS|SIMULATION.*|UPDATE_.*"
    r"|MAKEFLAGS|MFLAGS"
)


@dataclass
class Run:
    suite: str
    code: str
    commit: str
    has_passed: bool
    seconds: float


def git(*arguments: str) -> str:
    return subprocess.run(["git", *arguments], check=True, stdout=subprocess.PIPE, text=True).stdout


def changed_files() -> list[str]:
    entries = git("status", "--porcelain", "--no-renames", "--untracked-files=all", "-z").split("\0")
    return [entry[3:] for entry in entries if entry and not RESULT_FILES.fullmatch(entry[3:])]


def committed_code() -> str:
    """Returns a hash of the last commit's files, so a result outlasts a rebase and the commit of new figures."""
    entries = git("ls-tree", "-r", "-z", "HEAD").split("\0")
    code = [entry for entry in entries if not RESULT_FILES.fullmatch(entry.partition("\t")[2])]
    return hashlib.sha256("\0".join(code).encode()).hexdigest()[:12]


class Check:
    """The runs of all suites, which a directory keeps between invocations."""

    def __init__(self, directory: Path) -> None:
        self.suites = {arguments.split()[-1]: arguments for arguments in SUITES}
        self.code = committed_code()
        self.logs = directory.resolve() / self.code
        self.logs.mkdir(parents=True, exist_ok=True)
        self.file = directory / "runs.json"
        self.runs = [Run(**run) for run in json.loads(self.file.read_text())] if self.file.exists() else []

    def verdicts(self, suite: str) -> list[bool]:
        return [run.has_passed for run in self.runs if (run.suite, run.code) == (suite, self.code)]

    def has_passed(self, suite: str) -> bool:
        return self.verdicts(suite)[-1:] == [True]

    def pending(self) -> list[str]:
        """Returns the suites without a result, and then those that have failed."""
        suites = [suite for suite in self.suites if not self.has_passed(suite)]
        return sorted(suites, key=lambda suite: len(self.verdicts(suite)))

    def run(self, suite: str) -> None:
        log = self.logs / f"{suite}.log"
        arguments = [word.format(seed=int(self.code[:8], 16), log=log) for word in self.suites[suite].split()]
        print(f"{time.strftime('%H:%M')} {suite}: {log}", flush=True)
        commit, began = git("rev-parse", "--short", "HEAD").strip(), time.monotonic()
        has_passed = make(arguments, log)
        if changed_files() or committed_code() != self.code:
            raise InterruptedError(f"the code has changed during {suite}, so its result does not count")
        self.runs.append(Run(suite, self.code, commit, has_passed, time.monotonic() - began))
        with open(self.file.with_suffix(".new"), "w") as new:
            json.dump([asdict(run) for run in self.runs], new, indent=1)
            new.flush()
            os.fsync(new.fileno())
        os.replace(new.name, self.file)

    def row(self, suite: str) -> list[str]:
        runs = [run for run in self.runs if run.suite == suite]
        if not runs:
            return [suite, "not run", "", ""]
        run = ([run for run in runs if run.code == self.code] or runs)[-1]
        result = "passed" if run.has_passed else "FAILED"
        if run.code != self.code:
            result += " on other code"
        elif run.has_passed and not all(self.verdicts(suite)):
            result += " after a failure"
        return [suite, result, run.commit, f"{run.seconds / 60:.0f}"]

    def print_table(self) -> None:
        for suite, result, commit, minutes in [["suite", "result", "commit", "minutes"], *map(self.row, self.suites)]:
            print(f"{suite:14}{result:24}{commit:10}{minutes:>7}".rstrip())
        passed = sum(map(self.has_passed, self.suites))
        print(f"{passed} of {len(self.suites)} suites have passed on this code. The logs are in {self.logs}")


def make(arguments: list[str], log: Path) -> bool:
    environment = {name: value for name, value in os.environ.items() if not SELECTORS.fullmatch(name)}
    with (
        log.open("a") as output,
        subprocess.Popen(["make", *arguments], env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output) as child,
    ):
        try:
            return child.wait() == 0
        finally:
            child.terminate()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=Path, help="keeps the results and the logs")
    parser.add_argument("suites", nargs="*", help="runs only these, also if they have passed; 'none' only prints the table")
    arguments = parser.parse_args()
    check = Check(arguments.directory)
    if arguments.suites == ["none"]:
        check.print_table()
        sys.exit(bool(check.pending() or changed_files()))
    if unknown := [suite for suite in arguments.suites if suite not in check.suites]:
        sys.exit(f"unknown suites: {' '.join(unknown)}. The suites are: {' '.join(check.suites)}")
    if changed := changed_files():
        sys.exit(f"a result belongs to a commit: commit or remove the changes to {', '.join(changed)}")
    lock = (arguments.directory / "lock").open("w")
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        sys.exit("another release check is running in this checkout")
    for number in signal.SIGHUP, signal.SIGTERM:
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler)
    try:
        for suite in arguments.suites or check.pending():
            check.run(suite)
    except (InterruptedError, KeyboardInterrupt) as error:
        sys.exit(str(error) or "interrupted: the same command continues")
    finally:
        check.print_table()
    sys.exit(not all(map(check.has_passed, arguments.suites or check.suites)))


if __name__ == "__main__":
    main()
