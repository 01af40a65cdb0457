"""OpenTofu with the AWS provider, configured as docs/s3/iam.md says. Both come from conda-forge. Needs root."""

import json
import os
import pathlib
import re
import shutil

import pytest

from tests.harness.clusters import Clusters
from tests.harness.manual import DOCS
from tests.harness.prerequisites import conda_environment
from tests.s3.errors import assert_denied
from tests.s3.gateway import ACCESS_CONTROL, S3Cluster, policy
from tests.s3.guards import switch
from tests.s3.principals import add_user, allow, assume
from tests.s3.tools import run_tool

PACKAGES = ("opentofu=1.11", "terraform-provider-aws=6.46")
# The provider reads a new lifecycle configuration for a minute before it trusts it, and takes minutes to start on a busy machine.
COMMAND_SECONDS_MAX = 600


@pytest.fixture(scope="module")
def programs() -> pathlib.Path:
    """Installs OpenTofu and the provider. As a fixture of the module, this runs before the test leaves the network."""
    return conda_environment("terraform-provider-aws", *PACKAGES)


@pytest.mark.usefixtures("private_namespaces")
@pytest.mark.parametrize("accounts", ["single", "many"])
def test_the_aws_provider_manages_a_team(programs: pathlib.Path, clusters: Clusters, accounts: str) -> None:
    cluster = clusters.start(S3Cluster(clusters.binary, clusters.directory("cluster"), ACCESS_CONTROL))
    if accounts == "single":
        switch(cluster, "enable", "single-account")
    operator, key = add_user(cluster)
    cluster.ozone("admin", "policy", "set", operator, "all", "-", given=policy(allow(["iam:*", "s3:*"])))
    s3, iam = cluster.client_of(key), cluster.client_of(key, "iam")

    project = pathlib.Path(shutil.copytree(pathlib.Path(__file__).with_name("terraform"), cluster.root / "project"))
    (block,) = re.findall(r"```hcl\n(.*?)```", (DOCS / "s3/iam.md").read_text(), re.DOTALL)
    (project / "provider.tf").write_text(block.replace("http://127.0.0.1:9878", cluster.endpoint))
    environment = {"AWS_ACCESS_KEY_ID": operator, "AWS_SECRET_ACCESS_KEY": key["SecretAccessKey"], "HOME": str(project), "PATH": os.environ["PATH"]}

    def tofu(*words: str, folder: str = "q1") -> str:
        variables = {"TF_VAR_folder": folder, "AWS_EC2_METADATA_DISABLED": "true", "AWS_MAX_ATTEMPTS": "2"}
        return run_tool([programs / "bin/tofu", *words, "-no-color"], environment | variables, project, seconds_max=COMMAND_SECONDS_MAX)

    def converge(folder: str) -> None:
        tofu("apply", "-auto-approve", folder=folder)
        assert "No changes." in tofu("plan", "-detailed-exitcode", folder=folder)

    tofu("init", f"-plugin-dir={programs / 'plugins'}")
    converge("q1")
    for name in ("q1/a", "q1/pay", "q2/a"):
        s3.put_object(Bucket="reports", Key=name)
    keys = json.loads(tofu("output", "-json"))["keys"]["value"]
    ann, bob = cluster.client_of(keys["ann"]), cluster.client_of(keys["bob"])
    ann.get_object(Bucket="reports", Key="q1/a")
    assert_denied(ann.get_object, Bucket="reports", Key="q1/pay")
    assert_denied(ann.get_object, Bucket="reports", Key="q2/a")
    assert_denied(ann.put_object, Bucket="reports", Key="q1/b")
    bob.put_object(Bucket="reports", Key="q1/b")
    cluster.client_of(assume(cluster, keys["ann"], "arn:aws:iam:::role/auditor")).get_object(Bucket="reports", Key="q2/a")

    # With five versions, the provider must delete one.
    arn = "arn:aws:iam:::policy/reports/reads"
    for _ in range(4):
        iam.create_policy_version(PolicyArn=arn, PolicyDocument=policy(allow("s3:ListBucket")))
    converge("q2")
    assert iam.get_policy(PolicyArn=arn)["Policy"]["DefaultVersionId"] == "v6"
    ann.get_object(Bucket="reports", Key="q2/a")
    assert_denied(ann.get_object, Bucket="reports", Key="q1/a")

    # Only `force_destroy` removes what the provider has not created.
    iam.create_access_key(UserName="bob")
    tofu("destroy", "-auto-approve", folder="q2")
    assert [it["UserName"] for it in iam.list_users()["Users"]] == [operator]
    assert iam.list_groups()["Groups"] == iam.list_roles()["Roles"] == iam.list_policies(Scope="Local")["Policies"] == []
    assert iam.list_open_id_connect_providers()["OpenIDConnectProviderList"] == s3.list_buckets()["Buckets"] == []
