"""Paths, commands, threads and waiting, for all parts of the suite."""

import os
import subprocess
import threading
import time
import traceback
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

ROOT = Path(__file__).resolve().parents[2]
SCRATCH = Path(os.environ.get("TMPDIR", "/tmp"))
POLL_INTERVAL = 0.05
COMMAND_TIMEOUT = 400

Json = dict[str, Any]
T = TypeVar("T")

# The exceptions of background threads. They end the scenario at its next wait.
thread_failures: list[str] = []


def run(*command: object, stdin: str = "", fails: bool = False, cwd: Path | None = None) -> str:
    """Returns the output of a command, which must succeed. With `fails` it must fail, and its errors are returned too."""
    words = [str(word) for word in command]
    result = subprocess.run(words, input=stdin, capture_output=True, text=True, timeout=COMMAND_TIMEOUT, cwd=cwd)
    output = result.stdout + result.stderr
    assert (result.returncode != 0) == fails, f"{' '.join(words)} exited with {result.returncode}:\n{output}"
    return output if fails else result.stdout


def wait_until(description: str, condition: Callable[[], T | None], timeout: float = 120) -> T:
    """Returns the first true result of `condition`."""
    deadline = time.monotonic() + timeout
    while True:
        assert not thread_failures, thread_failures.pop()
        if result := condition():
            return result
        assert time.monotonic() < deadline, f"timed out after {timeout} s: {description}"
        time.sleep(POLL_INTERVAL)


def spawn(function: Callable[..., object], *arguments: object) -> threading.Thread:
    def guarded() -> None:
        try:
            function(*arguments)
        except Exception:
            thread_failures.append(traceback.format_exc())

    thread = threading.Thread(target=guarded, daemon=True)
    thread.start()
    return thread


def start(log: Path, *command: object) -> subprocess.Popen[bytes]:
    with log.open("ab") as file:
        return subprocess.Popen([str(word) for word in command], stdin=subprocess.DEVNULL, stdout=file, stderr=file)
