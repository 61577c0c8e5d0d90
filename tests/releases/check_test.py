"""Compares the suites of the release check with the Makefile, and runs the check on a repository with small suites."""

import os
import re
import subprocess
import sys
import tempfile
import time
import unittest
from pathlib import Path

import check

ROOT = Path(__file__).resolve().parents[2]
NAMES = [arguments.split()[-1] for arguments in check.SUITES]
TARGETS = {word for arguments in check.SUITES for word in arguments.split() if "=" not in word}

# These check nothing, or only repeat suites or their parts.
NO_SUITES = {"build", "corpus", "fix", "help", "one", "quick", "record-api", "release-check", "test-all", "verify"}

# A suite records its run, and then runs the script of its name if the test has written one.
MAKEFILE = f"""{" ".join(TARGETS)}:
\t@echo $@$(NAME) >>out/ran; [ ! -e out/$@ ] || . ./out/$@
"""


def missing_suites(makefile):
    """Returns the targets that the check neither runs, nor reaches as a prerequisite or through `$(MAKE)`."""
    parts = {}
    for names, prerequisites, recipe in re.findall(r"^(\w[\w -]*):(?!=)([^#\n]*).*((?:\n\t.*)*)", makefile, re.MULTILINE):
        for name in names.split():
            parts[name] = " ".join([prerequisites, *re.findall(r"\$\(MAKE\)(.*)", recipe)]).split()
    assert TARGETS | NO_SUITES <= parts.keys(), f"the Makefile lacks {(TARGETS | NO_SUITES) - parts.keys()}"
    reached = list(TARGETS)
    for target in reached:
        reached += parts.pop(target, [])
    return parts.keys() - NO_SUITES


class Suites(unittest.TestCase):
    makefile = (ROOT / "Makefile").read_text()

    def test_the_check_has_every_suite_of_the_makefile(self):
        self.assertEqual(missing_suites(self.makefile), set(), "add them to SUITES in tests/releases/check.py")

    def test_a_new_suite_and_a_dropped_part_are_missed(self):
        self.assertEqual(missing_suites(self.makefile + "\nfuzz: deps ## a suite\n\ttrue\n"), {"fuzz"})
        self.assertEqual(missing_suites(self.makefile.replace(" format lint docs ", " format docs ")), {"lint"})


class Runs(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.out = self.root / "out"
        self.out.mkdir()
        # A hook of git sets variables that name the real repository.
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}
        self.git("init")
        self.commit({"Makefile": MAKEFILE, ".gitignore": "/out/\n"})

    def git(self, *arguments):
        identity = ["-c", "user.name=test", "-c", "user.email=test@localhost", "-c", "commit.gpgsign=false"]
        subprocess.run(["git", *identity, *arguments], cwd=self.root, env=self.environment, check=True, capture_output=True)

    def commit(self, files):
        for name, text in files.items():
            (self.root / name).write_text(text)
        self.git("add", ".")
        self.git("commit", "--message", "Change")

    def start(self, *suites):
        command = [sys.executable, "-B", check.__file__, "out/results", *suites]
        (self.out / "ran").write_text("")
        return subprocess.Popen(
            command, cwd=self.root, env=self.environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        )

    def finish(self, process):
        """Returns the exit code and the suites that have run."""
        self.output = process.communicate(timeout=60)[0]
        return process.returncode, [name for name in (self.out / "ran").read_text().split() if name in NAMES]

    def check(self, *suites):
        return self.finish(self.start(*suites))

    def assert_printed(self, pattern):
        self.assertRegex(self.output, f"(?m){pattern}")

    def test_it_continues_after_a_failure_and_repeats_only_that_suite(self):
        (self.out / "compare").write_text("exit 1")
        self.assertEqual(self.check(), (1, NAMES))
        self.assert_printed("^compare +FAILED ")
        self.assert_printed(f"^{len(NAMES) - 1} of {len(NAMES)} ")
        (self.out / "compare").unlink()
        self.assertEqual(self.check(), (0, ["compare"]))
        self.assert_printed("^compare +passed after a failure ")
        self.assertEqual(self.check("none"), (0, []))

    def test_it_resumes_at_the_interrupted_suite(self):
        (self.out / "test").write_text("exit 1")
        (self.out / "book").write_text("touch out/started; exec sleep 60")
        process = self.start()
        while not (self.out / "started").exists() and process.poll() is None:
            time.sleep(0.01)
        self.assertEqual(self.check(), (1, []))
        self.assert_printed("another release check")
        process.terminate()
        self.assertEqual(self.finish(process)[0], 1)
        self.assert_printed("^book +not run")
        (self.out / "book").unlink()
        self.assertEqual(self.check(), (1, [*NAMES[2:], "test"]))

    def test_results_outlast_new_figures_but_no_other_change(self):
        (self.out / "bench").write_text("echo figures >README.md")
        self.assertEqual(self.check(), (0, NAMES))
        self.commit({})
        self.assertEqual(self.check(), (0, []))
        self.commit({"code": ""})
        self.assertEqual(self.check("tools"), (0, ["tools"]))
        self.assert_printed("^test +passed on other code ")
        self.assertEqual(self.check("none"), (1, []))

    def test_uncommitted_code_gets_no_result(self):
        (self.out / "check").write_text("touch code")
        self.assertEqual(self.check(), (1, ["test", "check"]))
        self.assert_printed("^check +not run")
        self.assertEqual(self.check(), (1, []))
        self.assert_printed("commit or remove the changes to code")

    def test_a_variable_does_not_narrow_a_suite(self):
        self.environment |= {"NAME": "-part", "MAKEFLAGS": "NAME=-part"}
        self.assertEqual(self.check("migration"), (0, ["migration"]))

    def test_an_unknown_suite_is_refused(self):
        self.assertEqual(self.check("test", "tset"), (1, []))
        self.assert_printed("unknown suites: tset")


if __name__ == "__main__":
    unittest.main()
