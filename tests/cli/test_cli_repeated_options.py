"""An option that selects targets accumulates when it is repeated. For any other, the last value wins."""

import json
from collections.abc import Callable

import pytest
from in_process_cli import leaves, run_on, run_trizone, tree
from refusals import refusal, refused
from table_builder import GlobalIndex, create_table

from testbed.harness.cluster import LocalCluster

SELECTORS = {"--operation", "--table", "--index", "--regions", "--partition", "--only", "--without", "--fault"}
KEY = {"pk": {"S": "a"}}


@pytest.mark.unit
def test_every_option_that_selects_targets_can_be_repeated() -> None:
    options = {(leaf.path, one.opts[0]): one for leaf in leaves(tree()) for one in leaf.command.params}
    single = [key for key, option in options.items() if key[1] in SELECTORS and not option.multiple]
    # This one names the table that a run creates.
    assert single == [("load run", "--table")]


@pytest.mark.unit
def test_throttling_a_second_index_is_refused_instead_of_replacing_the_first() -> None:
    error = refusal(run_trizone, "throttle", "Songs", "--left", "1", "--index", "one", "--index", "two")
    assert "cannot apply to several indexes" in error.usage_message


@pytest.mark.cluster
@pytest.mark.rotating("cli", "services/interception")
def test_commands_act_on_every_value_of_a_repeated_option(make_cluster: Callable[..., LocalCluster]) -> None:
    cluster = make_cluster(overrides={"fault_injection": {"enabled": True}})
    client = cluster.dynamodb()
    for name in ("one", "two", "three"):
        create_table(client, name, "pk", *(GlobalIndex(f"by-{key}", key) for key in "abc"))
    create_table(cluster.dynamodb(region="eu-west-1"), "one", "pk")

    def printed(command: str) -> str:
        # The last --data wins.
        result = run_on(cluster, *command.split(), "--data", "missing")
        assert result.code == 0, result
        return result.out

    printed("fault request error --count 0 --for 0 --operation PutItem --operation GetItem --table one --table two")
    assert [row["heals_in_ms"] for row in json.loads(printed("fault list --json"))] == [None]
    with refused("InternalServerError", http_status=500):
        client.put_item(TableName="one", Item=KEY)
    with refused("InternalServerError", http_status=500):
        client.get_item(TableName="two", Key=KEY)
    client.get_item(TableName="three", Key=KEY)
    logged = map(json.loads, printed("requests --table one --table three --last 2 --json").splitlines())
    assert [entry["tables"] for entry in logged] == [["one"], ["three"]]

    report = json.loads(printed("keys one --index by-a --index by-c --json"))
    assert [resource["index"] for resource in report["resources"]] == ["by-a", "by-c"]
    switches = json.loads(printed("throttle on one --region us-east-1 --region eu-west-1 --json"))
    assert {row["region"] for row in switches["tables"]} == {"us-east-1", "eu-west-1"}
    assert "from the rest of the cluster" in printed("fault isolate n3 --only nodes --only routers")
    assert "partition '99' not found" in run_on(cluster, "status", "--watch", "--partition", 99, "--partition", 1).err
