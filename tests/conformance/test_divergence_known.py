"""Differences from DynamoDB on a cluster with the default settings. docs/reference/divergence.md links to these tests.

They cannot show that a feature is missing if a setting could turn it on. When Trizone gains a feature, delete its test
and its row on that page. The tests are specific to Trizone, so `--endpoint` skips them.
"""

import json
import socket
import ssl
from typing import Any
from urllib.parse import urlsplit

import boto3
import pytest
from botocore import UNSIGNED
from botocore.config import Config
from conformance_support import Tables, client_for, item, put_all, table_request
from table_builder import provisioned

pytestmark = [pytest.mark.cluster, pytest.mark.fast]


@pytest.fixture(autouse=True)
def _skip_for_other_endpoints(request: pytest.FixtureRequest) -> None:
    if request.config.getoption("--endpoint"):
        pytest.skip("these are the differences of Trizone, not of another endpoint")


# --- off by default ---------------------------------------------------------------------------------------------------


def test_throttling_is_off_by_default(tables: Tables) -> None:
    table = tables.create("pk", **provisioned(read=1, write=1))
    # These writes cost 600 units. DynamoDB would allow a burst of 300, and then one per second.
    for number in range(6):
        tables.client.put_item(TableName=table, Item=item(pk=f"k{number}", v="x" * 100_000))
    assert tables.client.describe_table(TableName=table)["Table"]["ProvisionedThroughput"]["WriteCapacityUnits"] == 1


def test_signatures_are_not_checked_by_default(endpoint: str, tables: Tables) -> None:
    table = tables.create("pk", item(pk="a"))
    unsigned = boto3.client(
        "dynamodb", endpoint_url=endpoint, region_name="us-east-1", config=Config(signature_version=UNSIGNED)
    )
    assert unsigned.get_item(TableName=table, Key=item(pk="a"), ConsistentRead=True)["Item"] == item(pk="a")


def test_resource_policies_are_not_enforced_by_default(tables: Tables) -> None:
    client, table = tables.client, tables.create("pk", item(pk="a"))
    arn = client.describe_table(TableName=table)["Table"]["TableArn"]
    statement = {"Effect": "Deny", "Principal": "*", "Action": "dynamodb:GetItem", "Resource": arn}
    policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    client.put_resource_policy(ResourceArn=arn, Policy=policy, ConfirmRemoveSelfResourceAccess=True)
    assert client.get_item(TableName=table, Key=item(pk="a"), ConsistentRead=True)["Item"] == item(pk="a")


def test_https_is_off_by_default(endpoint: str) -> None:
    address = urlsplit(endpoint)
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with socket.create_connection((address.hostname, address.port), timeout=5) as connection, pytest.raises(OSError):
        context.wrap_socket(connection)


# --- on purpose -------------------------------------------------------------------------------------------------------


def test_table_arn_has_an_all_zero_account_id(tables: Tables) -> None:
    table = tables.create("pk")
    arn = tables.client.describe_table(TableName=table)["Table"]["TableArn"]
    assert arn == f"arn:aws:dynamodb:us-east-1:000000000000:table/{table}"


def test_table_arn_is_accepted_with_a_different_aws_partition_and_region(endpoint: str, tables: Tables) -> None:
    table, china = tables.create("pk"), client_for(endpoint, region="cn-north-1")
    arn = f"arn:aws:dynamodb:us-east-1:000000000000:table/{table}"
    assert china.describe_table(TableName=arn.replace(":aws:", ":aws-cn:"))["Table"]["TableArn"] == arn


def test_item_count_and_table_size_of_a_small_table_are_current(tables: Tables) -> None:
    table = tables.create("pk", *[item(pk=f"k{n}") for n in range(10)])

    def counted() -> tuple[int, int]:
        found = tables.client.describe_table(TableName=table)["Table"]
        return found["ItemCount"], found["TableSizeBytes"]

    assert counted() == (10, 40)
    tables.client.delete_item(TableName=table, Key=item(pk="k0"))
    assert counted() == (9, 36)
    puts = [{"Put": {"TableName": table, "Item": item(pk=f"t{n}")}} for n in range(10)]
    tables.client.transact_write_items(TransactItems=puts)
    assert counted() == (19, 76)


def test_table_accepts_writes_as_soon_as_create_table_returns(tables: Tables) -> None:
    client = tables.client
    for _ in range(3):
        request = table_request("pk")
        assert client.create_table(**request)["TableDescription"]["TableStatus"] == "CREATING"
        tables.adopt(request["TableName"])
        put_all(client, request["TableName"], [item(pk="a")])


def test_time_to_live_can_be_toggled_repeatedly_without_waiting(tables: Tables) -> None:
    client, table = tables.client, tables.create("pk")
    for enabled in (True, False, True, False):
        wanted = {"Enabled": enabled, "AttributeName": "expires"}
        client.update_time_to_live(TableName=table, TimeToLiveSpecification=wanted)
        status = client.describe_time_to_live(TableName=table)["TimeToLiveDescription"]["TimeToLiveStatus"]
        assert status == ("ENABLED" if enabled else "DISABLED")


def test_server_header_is_trizone(client: Any) -> None:
    assert client.list_tables(Limit=1)["ResponseMetadata"]["HTTPHeaders"]["server"] == "trizone"


def test_settings_can_be_changed_again_at_once(tables: Tables) -> None:
    client, table = tables.client, tables.create("pk", **provisioned(read=1, write=1))
    for units, action in ((3, "ENABLE"), (5, "DISABLE")):
        client.update_table(TableName=table, **provisioned(read=units, write=units))
        client.update_contributor_insights(TableName=table, ContributorInsightsAction=action)
    assert client.describe_table(TableName=table)["Table"]["ProvisionedThroughput"]["ReadCapacityUnits"] == 5
    assert client.describe_contributor_insights(TableName=table)["ContributorInsightsStatus"] == "DISABLED"


def test_provisioned_units_may_exceed_the_default_quota(tables: Tables) -> None:
    units = tables.client.describe_limits()["TableMaxReadCapacityUnits"] + 1
    table = tables.create("pk", **provisioned(read=units, write=1))
    assert tables.client.describe_table(TableName=table)["Table"]["ProvisionedThroughput"]["ReadCapacityUnits"] == units
