"""Runs the cases of librdkafka's test suite that need a broker.

  suite.py BOOTSTRAP SCENARIO PROTOCOL LOG_DIRECTORY [PREFIX...]

The cluster must be new, because some cases subscribe to patterns. PROTOCOL is the group protocol: classic or consumer.
SCENARIO is the configuration of the brokers: librdkafka's default or noautocreate, or one of SECURED. A PREFIX selects
cases, such as 0081 or 0081/do_test_ListOffsets. Each case has its own process, because a timeout ends the test runner.
The variable CLIENT_CONFIG names a file with the security settings of the clients.
"""

import configparser
import os
import re
import subprocess
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from itertools import chain
from pathlib import Path

HERE = Path(__file__).resolve().parent
DEPS = HERE.parents[2] / ".deps"
LIBRDKAFKA = DEPS / "librdkafka-shared"
TESTS = LIBRDKAFKA / "tests"
# The cases mostly wait.
PARALLEL_CASES = 8
TIMEOUT_MULTIPLIER = 3
# These run after the others, one at a time. 0055 limits latencies, 0103 expects records to be queued before the first is
# sent, and 0118 expects its first consumer to join first.
ALONE = ("0055", "0103", "0118")
# These can fail if their thread is preempted while a response arrives. 0097 gets another error if the broker's
# certificate precedes its first read, and 0115 if the topic's metadata precedes the end of its first produce().
UNINTERRUPTED = ("0097", "0115")
REAL_TIME = ["chrt", "--fifo", "1"]

# The cases that need a secured cluster, which run only in these scenarios.
SECURED = {
    "acls": [
        "0081/do_test_CreateAcls",
        "0081/do_test_DeleteAcls",
        "0081/do_test_DescribeAcls",
        "0109",
        "0115",
        "0119",
    ],
    "tls": ["0097"],
    "scram": [
        "0081/do_test_UserScramCredentials",
        "0135",
        "0142/do_test_consumer",
        "0142/do_test_producer",
        "0142/do_test_reauth_failure",
        "0142/do_test_share_consumer",
        "0142/do_test_share_reauth_failure",
        "0142/do_test_txn_producer",
    ],
    "oidc": ["0126", "0142/do_test_oauthbearer", "0142/do_test_share_oauthbearer"],
}
# The other parts of 0126 test the client with further token services, such as Azure's.
SUBTEST_FILTERS = {"0126": "oidc configuration: client_credentials"}

SKIPPED = configparser.ConfigParser(interpolation=None)
SKIPPED.read_string((HERE / "skipped.ini").read_text())


def numbers(scenario):
    """Returns the numbers of the tests that need a broker, from the table in test.c."""
    table = (TESTS / "test.c").read_text().split("struct test tests[]")[1].split("{NULL}")[0]
    found = set()
    for entry in table.split("_TEST(")[1:]:
        scenarios = re.search(r'\.scenario = "(.*)"', entry)
        applies = scenario in (scenarios[1] if scenarios else "default")
        if applies and not re.search("TEST_F_LOCAL|TEST_F_MANUAL", entry):
            found.add(entry.strip()[:4])
    return sorted(found)


def cases(number):
    """Splits a test into its subtests if one of them is listed: the runner can select them, but not exclude them."""
    if not any(section.startswith(f"{number}/") for section in chain(SKIPPED, *SECURED.values())):
        return [number]
    (source,) = TESTS.glob(f"{number}-*.c*")
    functions = re.findall(r"^(?:\w+ )*(\w+)\([^;{]*\{$(.*?)^\}", source.read_text(), re.MULTILINE | re.DOTALL)
    return [f"{number}/{name}" for name, body in functions if "SUB_TEST" in body]


def cases_of_scenario(scenario):
    if scenario in SECURED:
        return SECURED[scenario]
    return [case for number in numbers(scenario) for case in cases(number) if case not in chain(*SECURED.values())]


def certificate_variables(security, directory):
    """Converts the client's key and certificates to the formats of case 0097, and returns the variables for them."""
    config = dict(line.split("=", 1) for line in security.splitlines())
    own, authority, password = config["ssl.key.location"], config["ssl.ca.location"], config["ssl.key.password"]
    conversions = {
        "SSL_pkcs": ["pkcs12", "-export", "-in", own, "-certfile", authority, "-passout", f"pass:{password}"],
        "SSL_pub_pem": ["x509", "-in", own],
        "SSL_pub_der": ["x509", "-in", own, "-outform", "DER"],
        "SSL_priv_pem": ["pkey", "-in", own],
        "SSL_priv_der": ["pkey", "-in", own, "-outform", "DER"],
        "SSL_all_cas_pem": ["x509", "-in", authority],
        "SSL_ca_der": ["x509", "-in", authority, "-outform", "DER"],
    }
    for name, arguments in conversions.items():
        subprocess.check_call(["openssl", *arguments, "-out", directory / name])
    return {name: directory / name for name in conversions} | {"SSL_password": password}


class Suite:
    def __init__(self, bootstrap, scenario, protocol, logs):
        self.scenario = "default" if scenario in SECURED else scenario
        self.variant = {scenario, protocol}
        self.logs = Path(logs, f"{scenario}-{protocol}").absolute()
        self.logs.mkdir(parents=True, exist_ok=True)
        config = f"bootstrap.servers={bootstrap}\ntest.timeout.multiplier={TIMEOUT_MULTIPLIER}\n"
        security = Path(os.environ.get("CLIENT_CONFIG", os.devnull)).read_text()
        (self.logs / "test.conf").write_text(config + security)
        self.environment = os.environ | {
            "LD_LIBRARY_PATH": LIBRDKAFKA / "usr/lib",
            "RDKAFKA_TEST_CONF": self.logs / "test.conf",
            "TEST_CONSUMER_GROUP_PROTOCOL": protocol,
            # With the option -V, the runner of librdkafka 2.16 crashes at its exit.
            "TEST_KAFKA_VERSION": "4.4.0",
            "BROKERS": bootstrap,
            "KAFKA_PATH": HERE,
            "KAFKA_JARS": DEPS / "java/jars",
            "CLASSPATH": DEPS / "java/jars/*",
        }
        if scenario == "tls":
            self.environment |= certificate_variables(security, self.logs)

    def execute(self, case, log):
        number, _, subtest = case.partition("/")
        environment = self.environment | {
            "TESTS": number,
            # The names of topics and groups are derived from it.
            "TEST_SEED": str(int.from_bytes(os.urandom(3), "big")),
        }
        if subtest:
            environment["SUBTESTS"] = f"{subtest}:"
        elif case in SUBTEST_FILTERS:
            environment["SUBTESTS"] = SUBTEST_FILTERS[case]
        command = [TESTS / "test-runner", "-p1", "-L", "-s", self.scenario]
        if number in UNINTERRUPTED and subprocess.call([*REAL_TIME, "true"], stderr=subprocess.DEVNULL) == 0:
            command = [*REAL_TIME, *command]
        with log.open("w") as output:
            return subprocess.call(command, cwd=TESTS, env=environment, stdout=output, stderr=output) == 0

    def outcome(self, case):
        """Returns the result of a case and its explanation."""
        entries = (entry for name, entry in SKIPPED.items() if name.split()[0] == case)
        entry = next((entry for entry in entries if self.variant.issuperset(entry.get("only", "").split())), {})
        is_listed = bool(entry)
        if is_listed and "stops_at" not in entry:
            return "skipped", entry["reason"]
        log = self.logs / f"{case.replace('/', '-')}.log"
        has_passed = self.execute(case, log)
        output = log.read_text(errors="replace")
        if is_listed:
            if not has_passed and entry["stops_at"] in output:
                return "partial", entry["reason"]
            return "FAILED", f"has not stopped at '{entry['stops_at']}': see {log}"
        if not has_passed:
            return "FAILED", f"see {log}"
        if not re.search(r"Test \w+ PASSED", output):
            return "FAILED", f"has skipped itself, and is not in skipped.ini: see {log}"
        omitted = re.findall(r"(?:SKIPPING TEST|: SKIP): (?!Filtered)([^\n\]\x1b]*)", output)
        return "passed", "; ".join(f"librdkafka omits a part: {reason}" for reason in sorted(set(omitted)))

    def run(self, case):
        result, explanation = self.outcome(case)
        print(f"{result:8}{case}  {explanation}\n", end="", flush=True)
        return result


def main(bootstrap, scenario, protocol, logs, *prefixes):
    suite = Suite(bootstrap, scenario, protocol, logs)
    selected = [case for case in cases_of_scenario(scenario) if case.startswith(prefixes or "")]
    with ThreadPoolExecutor(PARALLEL_CASES) as pool:
        results = Counter(pool.map(suite.run, (case for case in selected if not case.startswith(ALONE))))
    results.update(suite.run(case) for case in selected if case.startswith(ALONE))
    print(f"{scenario}, {protocol}: {dict(results)}")
    sys.exit(1 if results["FAILED"] else 0)


if __name__ == "__main__":
    main(*sys.argv[1:])
