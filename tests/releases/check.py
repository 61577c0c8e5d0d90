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
from subprocess import DEVNULL, PIPE, Popen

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

# The suites write their results to these files. The text around the generated sections of a page counts as code.
RESULT_FILES = re.compile(r"README\.md|docs/((benchmarks|clients|performance)\.md|console\.png|performance/.*\.(json|svg))")
GENERATED = re.compile(
    r"(<!-- (?:begin|the table:) [^\n]*).*?(?=<!-- (?:end|the table ends) )|(\| client \| (?:produce|mTLS) \|).*?(?=\n\n)",
    re.DOTALL,
)

# These suites take earlier releases from these variables, instead of building them.
RELEASE_BINARIES = dict.fromkeys(["upgrade", "kubernetes"], ("LAST_RELEASE_BINARY", "OLDER_RELEASE_BINARY"))

# These describe the machine. Any other variable could select a part of a suite or another binary, or weaken a test.
MACHINE_VARIABLES = re.compile(
    r"PATH|HOME|USER|LOGNAME|SUDO_UID|SHELL|TERM|TMPDIR|LANG|DEBIAN_FRONTEND|JAVA_HOME|CHROMIUM|RUST_BACKTRACE|PYTHONUNBUFFERED"
    r"|CARGO_(HOME|TARGET_DIR|BUILD_JOBS|INCREMENTAL|(HTTP|NET|REGISTRIES)_.*)|(LC|XDG|RUSTUP|PYENV|PIP|CONDA|MAMBA|COREPACK)_.*"
    r"|GO(PATH|CACHE|MODCACHE|SUMDB)|(?i:.*PROXY|NPM_CONFIG_.*)|.*_(CERTS?(_FILE|_DIR)?|CA_BUNDLE|CAINFO)"
)

# Ends the process group $0 when its input closes, which also happens if the check is killed. It begins as Ctrl-C does,
# and waits 15 s after each signal for the processes that are not zombies.
WATCHDOG = """read _; for signal in INT TERM KILL; do
    kill -$signal -$0
    for _ in $(seq 150); do grep -qs ") [^Z] [0-9]* $0 " /proc/[0-9]*/stat || exit; sleep 0.1; done
done"""


@dataclass
class Run:
    suite: str
    code: str
    commit: str
    has_passed: bool
    seconds: float
    binaries: str = ""


def git(*arguments: str) -> str:
    return subprocess.run(["git", *arguments], check=True, stdout=PIPE, encoding="utf-8", errors="replace").stdout


def without_results(path: str, is_committed: bool) -> str:
    if not path.endswith(".md"):
        return ""
    return GENERATED.sub(r"\1\2", git("show", f"HEAD:{path}") if is_committed else Path(path).read_text("utf-8", "replace"))


def has_only_new_results(status: str, path: str) -> bool:
    is_result = set(status) <= set(" M") and RESULT_FILES.fullmatch(path)
    return bool(is_result) and without_results(path, is_committed=True) == without_results(path, is_committed=False)


def changed_files() -> list[str]:
    entries = git("status", "--porcelain", "--no-renames", "--untracked-files=all", "-z").split("\0")
    return [entry[3:] for entry in entries if entry and not has_only_new_results(entry[:2], entry[3:])]


def committed_code() -> str:
    """Returns a hash of the last commit's files, so a result outlasts a rebase and the commit of new figures."""
    entries = (entry.partition("\t") for entry in git("ls-tree", "-r", "-z", "HEAD").split("\0"))
    code = [(path, without_results(path, True) if RESULT_FILES.fullmatch(path) else blob) for blob, _, path in entries]
    return hashlib.sha256(json.dumps(code).encode()).hexdigest()[:12]


def last_edit() -> int:
    """Returns the time of the last change of the code, also if that was undone."""
    paths = git("ls-files", "-z").split("\0")
    return max(os.lstat(path).st_ctime_ns for path in paths if path and not RESULT_FILES.fullmatch(path))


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

    def run(self, suite: str, lock: int) -> None:
        # A suite that resumes from its log must not find the results of edited code there.
        log = self.logs / (f"{suite}-{last_edit()}.log" if "{log}" in self.suites[suite] else f"{suite}.log")
        binaries = {name: os.environ[name] for name in RELEASE_BINARIES.get(suite, ()) if os.environ.get(name)}
        arguments = [word.format(seed=int(self.code[:8], 16), log=log) for word in self.suites[suite].split()]
        print(f"{time.strftime('%H:%M')} {suite}: {log}", flush=True)
        commit, began = git("rev-parse", "--short", "HEAD").strip(), time.monotonic()
        has_passed = make(arguments, binaries, log, lock)
        if changed_files() or committed_code() != self.code:
            raise InterruptedError(f"the code has changed during {suite}, so its result does not count")
        named = " ".join(f"{name}={path}" for name, path in binaries.items())
        self.runs.append(Run(suite, self.code, commit, has_passed, time.monotonic() - began, named))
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
        last_runs = {run.suite: run for run in self.runs if run.code == self.code}.values()
        binaries = "".join(f", {run.suite} with {run.binaries}" for run in last_runs if run.binaries)
        print(f"{passed} of {len(self.suites)} suites have passed on this code{binaries}. The logs are in {self.logs}")


def make(arguments: list[str], variables: dict[str, str], log: Path, lock: int) -> bool:
    environment = {name: value for name, value in os.environ.items() if MACHINE_VARIABLES.fullmatch(name)} | variables
    # A shell starts a background job with SIGINT ignored.
    command = ["env", "--default-signal=INT", "make", *arguments]
    with log.open("a") as output:
        child = Popen(command, env=environment, stdin=DEVNULL, stdout=output, stderr=output, start_new_session=True)
    # It holds the lock until the suite has ended.
    watchdog = Popen(["sh", "-c", WATCHDOG, str(child.pid)], stdin=PIPE, stdout=lock, stderr=DEVNULL, start_new_session=True)
    try:
        return child.wait() == 0
    finally:
        assert watchdog.stdin
        watchdog.stdin.close()
        child.wait()
        watchdog.wait()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=Path, help="keeps the results and the logs")
    parser.add_argument("suites", nargs="*", help="runs only these, also if they have passed; 'none' only prints the table")
    arguments = parser.parse_args()
    check = Check(arguments.directory)
    only_prints = arguments.suites == ["none"]
    if only_prints:
        check.print_table()
    if changed := changed_files():
        sys.exit(f"a result belongs to a commit: commit or remove the changes to {', '.join(changed)}")
    if only_prints:
        sys.exit(bool(check.pending()))
    if unknown := [suite for suite in arguments.suites if suite not in check.suites]:
        sys.exit(f"unknown suites: {' '.join(unknown)}. The suites are: {' '.join(check.suites)}")
    if os.geteuid() != 0:
        sys.exit("the release check needs root: the tests with network namespaces are skipped without it")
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
            check.run(suite, lock.fileno())
    except (InterruptedError, KeyboardInterrupt) as error:
        sys.exit(str(error) or "interrupted: the same command continues")
    finally:
        check.print_table()
    sys.exit(not all(map(check.has_passed, arguments.suites or check.suites)))


if __name__ == "__main__":
    main()
