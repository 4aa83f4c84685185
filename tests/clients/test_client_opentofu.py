"""OpenTofu with the AWS provider applies examples/tables.tf, finds nothing to change, and destroys it.

The cluster is secure, and the provider, configured as in docs/aws/terraform.md, assumes a role.
"""

import json
import re
import socket
import subprocess
from pathlib import Path

import pytest

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(600),
    pytest.mark.rotating("router/http", "tests/clients/conftest.py", "docs/aws/terraform.md", "examples/tables.tf"),
]

PAGE = Path(__file__).parents[2] / "docs" / "aws" / "terraform.md"
TABLES = Path(__file__).parents[2] / "examples" / "tables.tf"
# With a local directory as the only installation method, OpenTofu never contacts a registry.
CLI_CONFIG = 'provider_installation {\n  filesystem_mirror {\n    path = "%s"\n  }\n}\n'
# The user has no rights of its own, so every request must use the role.
ACCESS = """
users:
  ci: {access_keys: [{id: PIPELINEKEY000000001, secret: the-secret-of-the-pipeline}]}
roles:
  deploy:
    trust_policy:
      Version: "2012-10-17"
      Statement: [{Effect: Allow, Action: "sts:AssumeRole", Principal: {AWS: "arn:aws:iam::000000000000:user/ci"}}]
    policies:
      - Version: "2012-10-17"
        Statement: [{Effect: Allow, Action: ["application-autoscaling:*", "dynamodb:*", "kms:*"], Resource: "*"}]
"""


@pytest.fixture(scope="module")
def cluster(make_cluster):
    return make_cluster(secure=True, access=ACCESS)


@pytest.fixture
def environment(cluster, tmp_path):
    (tmp_path / "plugins").mkdir()
    (tmp_path / "tofurc").write_text(CLI_CONFIG % (tmp_path / "plugins"))
    # Every service that the page does not configure goes to this port, where nothing listens.
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        yield {
            **cluster.environment("ci"),
            "HOME": str(tmp_path),
            "TF_CLI_CONFIG_FILE": str(tmp_path / "tofurc"),
            "AWS_ENDPOINT_URL": f"http://127.0.0.1:{unused.getsockname()[1]}",
            "AWS_EC2_METADATA_DISABLED": "true",
            "GOGC": "300",
        }


@pytest.fixture
def provider(program, environment):
    """One provider process for all commands: OpenTofu would start nine, and each takes seconds to load."""
    command = [program("terraform-provider-aws"), "-debug"]
    quiet = environment | {"TF_LOG": "off", "TF_LOG_SDK": "off", "TF_LOG_PROVIDER_AWS": "off"}
    with subprocess.Popen(command, env=quiet, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as process:
        try:
            line = next(line for line in process.stdout if "TF_REATTACH_PROVIDERS=" in line)
            (address,) = json.loads(line.split("'")[1]).values()
            yield json.dumps({"hashicorp/aws": address})
        finally:
            process.terminate()


@pytest.fixture
def tofu(program, provider, environment, tmp_path):
    def run(*arguments: str) -> str:
        command = [program("tofu"), *arguments, "-no-color", "-input=false"]
        attached = environment | {"TF_REATTACH_PROVIDERS": provider}
        done = subprocess.run(command, cwd=tmp_path, env=attached, capture_output=True, text=True, timeout=280)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    return run


def test_documented_configuration_applies_without_drift_and_can_be_destroyed(tofu, cluster, tmp_path, table) -> None:
    _open_provider, secure_provider = re.findall(r"```hcl\n(.*?)```", PAGE.read_text(), re.DOTALL)
    configuration = secure_provider.replace("https://127.0.0.1:8000", cluster.endpoint()) + TABLES.read_text()
    (tmp_path / "main.tf").write_text(configuration.replace('= "songs"', f'= "{table}"'))
    east, west = (cluster.dynamodb(region=region) for region in ("us-east-1", "us-west-1"))

    assert "15 added, 0 changed, 0 destroyed" in tofu("apply", "-auto-approve")
    replica = west.describe_table(TableName=table)["Table"]
    assert [index["IndexName"] for index in replica["GlobalSecondaryIndexes"]] == ["by_artist"]
    assert west.list_tags_of_resource(ResourceArn=replica["TableArn"])["Tags"] == [
        {"Key": "team", "Value": "music-west"}
    ]
    kms = cluster.client("kms")
    key_arn = kms.describe_key(KeyId="alias/payments")["KeyMetadata"]["Arn"]
    assert east.describe_table(TableName="payments")["Table"]["SSEDescription"]["KMSMasterKeyArn"] == key_arn
    orders = east.describe_table(TableName="orders")["Table"]
    for scaled in (orders, *orders["GlobalSecondaryIndexes"]):
        assert {"ReadCapacityUnits": 5, "WriteCapacityUnits": 5}.items() < scaled["ProvisionedThroughput"].items()
    assert east.describe_contributor_insights(TableName="orders")["ContributorInsightsStatus"] == "ENABLED"

    assert "No changes." in tofu("plan", "-detailed-exitcode")

    assert "15 destroyed" in tofu("destroy", "-auto-approve")
    assert table not in east.list_tables()["TableNames"] + west.list_tables()["TableNames"]
    assert kms.describe_key(KeyId=key_arn)["KeyMetadata"]["KeyState"] == "PendingDeletion"
