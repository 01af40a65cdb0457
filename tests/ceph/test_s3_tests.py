"""Runs ceph/s3-tests from a checkout that the user provides, and compares its failures with expected-failures.txt."""

import configparser
import getpass
import os
import pathlib
import subprocess
import time
from collections.abc import Callable

import pytest

from tests.harness import hosts
from tests.harness.clusters import Clusters
from tests.harness.prerequisites import TARGET, Unavailable, virtual_environment
from tests.s3.gateway import ACCESS_CONTROL, ENCRYPTED_SECRETS, MASTER_KEYS, S3Cluster, write_keys
from tests.s3.provider import Provider

HERE = pathlib.Path(__file__).parent
# The published scores of Apache Ozone count the tests with these markers, except those that skip.
ELIGIBLE, ELIGIBLE_COUNT = "not fails_on_aws and not auth_aws2", 724
DAY_SECONDS = 5
# The user of each section of the suite's configuration.
USERS = {"s3 main": "main", "s3 alt": "alt", "s3 tenant": "tenant", "iam": "iam", "iam root": "account1", "iam alt root": "account2"}
ADMINISTRATORS = ",".join([getpass.getuser(), "iam", "account1", "account2"])
SETTINGS = ACCESS_CONTROL | MASTER_KEYS | ENCRYPTED_SECRETS | {"ozonide.s3.lifecycle.day": f"{DAY_SECONDS}s", "ozone.administrators": ADMINISTRATORS}
# These tests cannot run beside others. `FIRST` needs a user without buckets, and those of `LAST` change the policies of a shared user, or the only
# provider.
FIRST, LAST = "test_list_buckets_paginated", "(test_iam.py or test_sts.py)"
# Each round has a selection and a number of workers.
ROUNDS = {FIRST: 0, f"not {FIRST} and not {LAST}": 3, LAST: 0}


def write_configuration(cluster: S3Cluster, provider: Provider) -> pathlib.Path:
    host, port = cluster.host_and_port
    sections = configparser.RawConfigParser({"host": host, "port": str(port), "is_secure": "False"})
    for section, user in USERS.items():
        owner = cluster.client(user).list_buckets()["Owner"]
        names = {"user_id": owner["ID"], "display_name": owner["DisplayName"], "email": f"{user}@example.com"}
        sections[section] = {"access_key": user, "secret_key": cluster.secret(user), **names}
    sections["s3 tenant"]["tenant"] = "tenant"
    sections["s3 main"].update(api_name="us-east-1", lc_debug_interval=str(DAY_SECONDS))
    claims = {"sub": "ann", "aud": "storage", "azp": "storage", "exp": int(time.time()) + 24 * 3600}
    tags = {"https://aws.amazon.com/tags": [{"principal_tags": {"Department": ["Engineering", "Marketing"]}}]}
    tokens = {"token": provider.token(**claims), "user_token": provider.token(**claims | tags)}
    sections["webidentity"] = claims | tokens | {"thumbprint": "0" * 40, "KC_REALM": "test"}
    with (path := cluster.root / "s3tests.conf").open("w") as file:
        sections.write(file)
    return path


def test_only_the_expected_tests_fail(clusters: Clusters, pytestconfig: pytest.Config, note: Callable[[str], None]) -> None:
    checkout, only = pytestconfig.option.ceph_checkout, pytestconfig.option.ceph_only
    if not checkout:
        raise Unavailable("a checkout of ceph/s3-tests is needed: set --ceph-checkout or S3TESTS")
    python = virtual_environment(HERE / "requirements.txt")
    # The suite expects its OpenID Connect provider on a fixed port.
    clusters.enter_context(hosts.private_namespaces(clusters.root))
    provider = clusters.enter_context(Provider(clusters.directory("provider"), "localhost", 8080, "auth/realms/test"))
    clusters.callback(provider.shutdown)
    cluster = S3Cluster(clusters.binary, clusters.root, SETTINGS)
    write_keys(cluster.root / "master.keys", "testkey-1", "testkey-2")
    clusters.start(cluster)

    file, output = cluster.root / "outcomes.tsv", cluster.root / "s3-tests.txt"
    file.touch()
    environment = os.environ | {"S3TEST_CONF": str(write_configuration(cluster, provider)), "S3_OUTCOMES": str(file), "PYTHONPATH": str(HERE)}
    environment |= {"AWS_DEFAULT_REGION": "us-east-1", "AWS_MAX_ATTEMPTS": "2", "AWS_EC2_METADATA_DISABLED": "true", "no_proxy": "*"}
    # Bytecode is cached, because otherwise each pytest process would compile the suite again.
    environment |= {"PYTHONDONTWRITEBYTECODE": "", "PYTHONPYCACHEPREFIX": str(TARGET / "python/bytecode")}
    environment.pop("PYTEST_XDIST_WORKER", None)
    # One test waits 900 s for its credentials to expire.
    command = [python, "-m", "pytest", "-p", "isolation", "-p", "no:cacheprovider", "--tb=short", "--timeout=1200", "s3tests/functional"]
    with output.open("w") as log:
        for selection, workers in ROUNDS.items():
            options = ["-m", ELIGIBLE, "-k", f"{selection} and ({only})" if only else selection, f"-n{workers}"]
            code = subprocess.run([*command, *options], cwd=checkout, env=environment, stdout=log, stderr=log, check=False).returncode
            assert code in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED, pytest.ExitCode.NO_TESTS_COLLECTED), f"see {output}"

    outcomes = dict(line.split("\t") for line in file.read_text().splitlines())
    passed, failed = ({test for test in outcomes if outcomes[test] == outcome} for outcome in ("passed", "failed"))
    expected = {line for line in (HERE / "expected-failures.txt").read_text().splitlines() if line and not line.startswith("#")}
    note(f"{len(passed)} of {len(passed | failed)} tests pass")
    assert passed | failed, "no test has run"
    assert failed == (expected & outcomes.keys() if only else expected), f"see {output}"
    assert only or len(passed | failed) == ELIGIBLE_COUNT, "the checkout is not at the commit that the manual names"
