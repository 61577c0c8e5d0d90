"""Compares the suites of the release check with the Makefile, and runs the check on a repository with small suites."""

import fcntl
import os
import re
import signal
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

# Each kind of generated section, with a place for the figures.
PAGES = {
    "README.md": "A\n<!-- begin performance -->\n{0}\n<!-- end performance -->\nB\n<!-- begin soak -->\n{0}\n<!-- end soak -->\n",
    "docs/performance.md": "A\n<!-- the table: written by `make backends ARGS=load` -->\n| {0} |\n<!-- the table ends -->\nB\n",
    "docs/clients.md": "A\n\n| client | produce | {0} |\n\n| client | mTLS |\n| {0} |\n\n| client | B |\n\n",
    "docs/performance/results.json": "{0}",
}


def pages(figure):
    return {name: text.format(figure) for name, text in PAGES.items()}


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

    def test_the_backends_are_measured_with_the_libraries_that_cargo_has_built(self):
        self.assertRegex(self.makefile, r'QUORATE_LIBRARIES="\$\(abspath \$\(TARGET\)/release\)" \S+/backends ')

    def test_the_generated_sections_of_the_real_pages_are_found(self):
        for page in "README.md", "docs/benchmarks.md", "docs/clients.md", "docs/performance.md":
            text = (ROOT / page).read_text("utf-8")
            sections = len(re.findall("<!-- (begin|the table:) ", text)) or 2
            self.assertEqual(len(check.GENERATED.findall(text)), sections, page)


class Runs(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.out = self.root / "out"
        self.out.mkdir()
        # A hook of git sets variables that name the real repository.
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}
        self.user = 0
        self.git("init")
        self.commit({"Makefile": MAKEFILE, ".gitignore": "/out/\n"})

    def git(self, *arguments):
        identity = ["-c", "user.name=test", "-c", "user.email=test@localhost", "-c", "commit.gpgsign=false"]
        subprocess.run(["git", *identity, *arguments], cwd=self.root, env=self.environment, check=True, capture_output=True)

    def write(self, files):
        for name, text in files.items():
            (self.root / name).parent.mkdir(parents=True, exist_ok=True)
            (self.root / name).write_text(text)

    def commit(self, files):
        self.write(files)
        self.git("add", ".")
        self.git("commit", "--message", "Change")

    def start(self, *suites):
        program = f"import os, runpy; os.geteuid = lambda: {self.user}; runpy.run_path({check.__file__!r}, run_name='__main__')"
        command = [sys.executable, "-B", "-c", program, "out/results", *suites]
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

    def wait_for(self, name):
        deadline = time.monotonic() + 60
        while not (self.out / name).exists():
            self.assertLess(time.monotonic(), deadline, f"out/{name} is missing")
            time.sleep(0.01)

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
        self.wait_for("started")
        self.assertEqual(self.check(), (1, []))
        self.assert_printed("another release check")
        process.terminate()
        self.assertEqual(self.finish(process)[0], 1)
        self.assert_printed("^book +not run")
        (self.out / "book").unlink()
        self.assertEqual(self.check(), (1, [*NAMES[2:], "test"]))

    def test_results_outlast_new_figures_but_no_other_change(self):
        self.commit(pages("old"))
        (self.out / "bench").write_text(f"sed -i s/old/new/ {' '.join(PAGES)}")
        self.assertEqual(self.check(), (0, NAMES))
        self.commit({})
        self.assertEqual(self.check(), (0, []))
        self.commit({"code": ""})
        self.assertEqual(self.check("tools"), (0, ["tools"]))
        self.assert_printed("^test +passed on other code ")
        self.assertEqual(self.check("none"), (1, []))

    def test_the_text_around_the_figures_is_code(self):
        self.commit(pages("old"))
        self.assertEqual(self.check("test"), (0, ["test"]))
        for name, text in pages("old").items():
            if name.endswith(".md"):
                self.write({name: text.replace("B", "C")})
            else:
                (self.root / name).unlink()
            self.assertEqual(self.check("test"), (1, []))
            self.assert_printed(f"remove the changes to {name}$")
            self.commit({})
            self.check("none")
            self.assert_printed("^test +passed on other code ")
            self.assertEqual(self.check("test"), (0, ["test"]))

    def test_the_simulation_resumes_unless_the_code_was_edited(self):
        self.commit({"code": "broken"})
        (self.out / "simulate").write_text('grep -q "^seed" "$SIMULATION_RESUME" || { echo seed; exit 1; }')
        self.assertEqual(self.check("simulate")[0], 1)
        self.write({"code": "mended"})
        self.write({"code": "broken"})
        self.assertEqual(self.check("simulate")[0], 1)
        self.assertEqual(self.check("simulate")[0], 0)

    def test_a_signal_ends_the_suite_before_the_next_check_starts(self):
        # It runs below the shell of make, and takes a while to stop.
        suite = """trap 'touch out/stopping; timeout 60 sh -c "until [ -e out/stop ]; do sleep 0.01; done"; exit' INT
            touch out/started; for _ in $(seq 600); do sleep 0.1; done"""
        self.write({"out/suite": suite, "out/book": "sh out/suite; true"})
        for number in signal.SIGTERM, signal.SIGKILL:
            process = self.start("book")
            self.wait_for("started")
            process.send_signal(number)
            self.wait_for("stopping")
            self.assertEqual(self.check("test"), (1, []))
            self.assert_printed("another release check")
            (self.out / "stop").touch()
            self.finish(process)
            with (self.out / "results/lock").open() as lock:
                fcntl.flock(lock, fcntl.LOCK_EX)
            for name in "started", "stopping", "stop":
                (self.out / name).unlink()

    def test_uncommitted_code_gets_no_result(self):
        (self.out / "check").write_text("touch code")
        self.assertEqual(self.check(), (1, ["test", "check"]))
        self.assert_printed("^check +not run")
        self.assertEqual(self.check(), (1, []))
        self.assert_printed("commit or remove the changes to code")
        self.assertEqual(self.check("none"), (1, []))
        self.assert_printed("commit or remove the changes to code")

    def test_a_variable_does_not_narrow_a_suite(self):
        self.environment |= {"NAME": "-part", "MAKEFLAGS": "NAME=-part"}
        self.assertEqual(self.check("migration"), (0, ["migration"]))

    def test_only_the_variables_of_the_machine_reach_a_suite(self):
        machine = {"https_proxy", "SSL_CERT_FILE", "CARGO_HOME"}
        others = {"MODEL_SEEDS", "ETCD_BINARY", "NEXTEST_RETRIES", "PYTHONOPTIMIZE", "LAST_RELEASE_BINARY"}
        self.environment |= dict.fromkeys(machine | others, "1") | {"GNUMAKEFLAGS": "-i"}
        (self.out / "test").write_text("env >out/environment; exit 1")
        self.assertEqual(self.check("test"), (1, ["test"]))
        names = {line.partition("=")[0] for line in (self.out / "environment").read_text().splitlines()}
        self.assertEqual(names & (machine | others), machine)

    def test_the_table_names_the_binary_of_a_release_that_was_not_built(self):
        self.environment |= {"LAST_RELEASE_BINARY": "/last", "OLDER_RELEASE_BINARY": ""}
        (self.out / "upgrade").write_text('[ "$LAST_RELEASE_BINARY" = /last ]')
        self.assertEqual(self.check("test", "upgrade")[0], 0)
        del self.environment["LAST_RELEASE_BINARY"]
        self.check("none")
        self.assert_printed(r"on this code, upgrade with LAST_RELEASE_BINARY=/last\. ")

    def test_only_the_table_is_available_without_root(self):
        self.user = 1000
        self.assertEqual(self.check("test"), (1, []))
        self.assert_printed("needs root")
        self.check("none")
        self.assert_printed("^test +not run")

    def test_an_unknown_suite_is_refused(self):
        self.assertEqual(self.check("test", "tset"), (1, []))
        self.assert_printed("unknown suites: tset")


if __name__ == "__main__":
    unittest.main()
