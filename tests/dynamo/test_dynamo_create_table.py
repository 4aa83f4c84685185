"""CreateTable validation beyond the service model: key schemas, billing, indexes and unsupported features."""

from typing import Any

import pytest
from refusals import refusal
from table_builder import attribute_definitions, key_schema, table_definition

from dynamo.indexes import IndexKind
from dynamo.keys import KeyAttribute, KeySchema
from dynamo.requests import parse_create_table, validator_for

pytestmark = pytest.mark.unit

INVALID = "One or more parameter values were invalid: "
THROUGHPUT = {"ReadCapacityUnits": 5, "WriteCapacityUnits": 5}


def schema(*pairs: tuple[str, str]) -> list[dict[str, str]]:
    """A KeySchema with explicit key types. Unlike `key_schema`, it can be invalid."""
    return [{"AttributeName": name, "KeyType": role} for name, role in pairs]


def body(**changes: Any) -> dict[str, Any]:
    """A valid request with `changes` applied. A value of None removes the member."""
    request = table_definition("Music", "artist") | changes
    return {name: value for name, value in request.items() if value is not None}


def parse(request: dict[str, Any]) -> Any:
    return parse_create_table(validator_for("CreateTable").validate(request))


def test_minimal_request_is_parsed() -> None:
    request = parse(body())
    assert request.name == "Music"
    assert request.key_schema == KeySchema(KeyAttribute("artist", "S"))
    assert request.billing_mode == "PAY_PER_REQUEST"
    assert request.settings == {"BillingMode": "PAY_PER_REQUEST"}


def test_request_with_all_settings_is_parsed() -> None:
    settings = {
        "BillingMode": "PROVISIONED",
        "ProvisionedThroughput": THROUGHPUT,
        "Tags": [{"Key": "team", "Value": ""}],
        "TableClass": "STANDARD_INFREQUENT_ACCESS",
        "DeletionProtectionEnabled": True,
        "WarmThroughput": {"ReadUnitsPerSecond": 5},
    }
    request = parse(
        body(
            AttributeDefinitions=attribute_definitions("year N, digest B"),
            KeySchema=key_schema("digest, year"),
            StreamSpecification={"StreamEnabled": False},
            SSESpecification={"Enabled": False},
            **settings,
        )
    )
    assert request.key_schema == KeySchema(KeyAttribute("digest", "B"), KeyAttribute("year", "N"))
    assert request.settings == settings


def test_billing_mode_defaults_to_provisioned() -> None:
    request = parse(body(BillingMode=None, ProvisionedThroughput=THROUGHPUT))
    assert request.billing_mode == "PROVISIONED"
    assert request.settings == {"ProvisionedThroughput": THROUGHPUT}


def test_key_name_of_255_bytes_is_accepted() -> None:
    name = "é" * 127 + "a"
    request = parse(table_definition("Music", name))
    assert request.key_schema.names == (name,)


BOTH_NEEDED = (
    INVALID + "ReadCapacityUnits and WriteCapacityUnits must both be specified when BillingMode is PROVISIONED"
)
NEITHER = (
    INVALID + "Neither ReadCapacityUnits nor WriteCapacityUnits can be specified when BillingMode is PAY_PER_REQUEST"
)
NO_DEFINITION = "Invalid KeySchema: Some index key attribute have no definition"
AB = attribute_definitions("a, b")


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        pytest.param({"BillingMode": "PROVISIONED"}, BOTH_NEEDED, id="provisioned without throughput"),
        pytest.param({"BillingMode": None}, BOTH_NEEDED, id="provisioned by default without throughput"),
        pytest.param({"ProvisionedThroughput": THROUGHPUT}, NEITHER, id="on demand with throughput"),
        pytest.param(
            {"BillingMode": None, "ProvisionedThroughput": {"ReadCapacityUnits": 10**12 + 1, "WriteCapacityUnits": 1}},
            "Given value 1000000000001 for ReadCapacityUnits is out of bounds",
            id="read units out of bounds",
        ),
        pytest.param(
            {"BillingMode": None, "ProvisionedThroughput": {"ReadCapacityUnits": 10**12, "WriteCapacityUnits": 10**13}},
            "Given value 10000000000000 for WriteCapacityUnits is out of bounds",
            id="write units out of bounds",
        ),
        pytest.param({"AttributeDefinitions": []}, NO_DEFINITION, id="no definitions"),
        pytest.param(
            {"KeySchema": schema(("artist", "HASH"), ("artist", "RANGE"))},
            NO_DEFINITION,
            id="fewer definitions than keys",
        ),
        pytest.param(
            {"AttributeDefinitions": attribute_definitions("other")},
            INVALID
            + "Some index key attributes are not defined in AttributeDefinitions. "
            + "Keys: [artist], AttributeDefinitions: [other]",
            id="key not defined",
        ),
        pytest.param(
            {"AttributeDefinitions": AB, "KeySchema": schema(("a", "HASH"), ("a", "RANGE"))},
            "Both the Hash Key and the Range Key element in the KeySchema have the same name",
            id="one attribute twice",
        ),
        pytest.param(
            {"AttributeDefinitions": AB, "KeySchema": schema(("a", "RANGE"), ("b", "HASH"))},
            "Invalid KeySchema: The first KeySchemaElement is not a HASH key type",
            id="range first",
        ),
        pytest.param(
            {"AttributeDefinitions": AB, "KeySchema": schema(("a", "HASH"), ("b", "HASH"))},
            "Invalid KeySchema: The second KeySchemaElement is not a RANGE key type",
            id="hash twice",
        ),
        pytest.param(
            {"AttributeDefinitions": AB, "KeySchema": schema(("a", "HASH"))},
            INVALID
            + "Number of attributes in KeySchema does not exactly match number of attributes defined in "
            + "AttributeDefinitions",
            id="unused definition",
        ),
        *(
            pytest.param(
                {
                    "AttributeDefinitions": attribute_definitions("a", "é" * 128),
                    "KeySchema": schema(*zip(names, ("HASH", "RANGE"), strict=True)),
                },
                "Attribute name size has exceeded the maximum size",
                id=f"a {role} key name of 128 characters and 256 bytes",
            )
            for role, names in (("partition", ("é" * 128, "a")), ("sort", ("a", "é" * 128)))
        ),
        pytest.param(
            {"GlobalSecondaryIndexes": []},
            INVALID + "List of GlobalSecondaryIndexes is empty",
            id="empty list of indexes",
        ),
    ],
)
def test_invalid_key_schema_or_billing_is_refused(changes: dict[str, Any], message: str) -> None:
    assert refusal(parse, body(**changes)).validation_message == message


def index(name: str, *keys: tuple[str, str], **members: Any) -> dict[str, Any]:
    return {"IndexName": name, "KeySchema": schema(*keys), "Projection": {"ProjectionType": "ALL"}, **members}


def indexed(
    *, local: list[dict[str, Any]] | None = None, global_: list[dict[str, Any]] | None = None, **changes: Any
) -> dict[str, Any]:
    """A table with the key (a, b) and these indexes. All key attributes of the indexes are defined."""
    used = {element["AttributeName"] for entry in [*(local or []), *(global_ or [])] for element in entry["KeySchema"]}
    members = {
        "AttributeDefinitions": attribute_definitions(*sorted({"a", "b"} | used)),
        "KeySchema": key_schema("a, b"),
        "LocalSecondaryIndexes": local,
        "GlobalSecondaryIndexes": global_,
        **changes,
    }
    return body(**members)


def with_one_index(kind: str, **members: Any) -> dict[str, Any]:
    """A table with one local or global index, which has the same key as the table."""
    indexes = [index("abc", A, B, **members)]
    return indexed(local=indexes) if kind == "local" else indexed(global_=indexes)


A, B, C, D = ("a", "HASH"), ("b", "RANGE"), ("c", "RANGE"), ("d", "RANGE")


def test_local_and_global_indexes_are_parsed() -> None:
    included = {"ProjectionType": "INCLUDE", "NonKeyAttributes": ["z", "c"]}
    local = index("local", A, C, Projection=included)
    global_ = index("global", ("c", "HASH"), ("a", "HASH"), B, D, OnDemandThroughput={"MaxReadRequestUnits": 3})
    request = parse(indexed(local=[local], global_=[global_]))
    first, second = request.indexes
    assert (first.name, first.kind) == ("local", IndexKind.LOCAL)
    assert (first.projection, first.included) == ("INCLUDE", ("c", "z"))
    assert (first.partition, first.sort) == ((KeyAttribute("a", "S"),), (KeyAttribute("c", "S"),))
    assert first.settings == {"Projection": {"ProjectionType": "INCLUDE", "NonKeyAttributes": ["c", "z"]}}
    assert [attribute.name for attribute in second.partition] == ["c", "a"]
    assert [attribute.name for attribute in second.sort] == ["b", "d"]
    assert (second.kind, second.projection, second.included) == (IndexKind.GLOBAL, "ALL", ())
    assert second.settings == {
        "Projection": {"ProjectionType": "ALL"},
        "OnDemandThroughput": {"MaxReadRequestUnits": 3},
    }


def test_global_index_may_have_four_hash_and_four_range_attributes() -> None:
    keys = [(f"h{number}", "HASH") for number in range(4)] + [(f"r{number}", "RANGE") for number in range(4)]
    (found,) = parse(indexed(global_=[index("global", *keys)])).indexes
    assert (len(found.partition), len(found.sort)) == (4, 4)


FIRST_NOT_HASH = "Invalid KeySchema: The first KeySchemaElement is not a HASH key type"
SECOND_NOT_RANGE = "Invalid KeySchema: The second KeySchemaElement is not a RANGE key type"
SAME_NAME = "Both the Hash Key and the Range Key element in the KeySchema have the same name"
NO_TYPE = INVALID + "Unknown ProjectionType: null"


def undefined_keys_message(*names: str) -> str:
    keys = ", ".join(names)
    return (
        f"{INVALID}Some index key attributes are not defined in AttributeDefinitions. "
        f"Keys: [{keys}], AttributeDefinitions: [a, b]"
    )


def many_indexes(count: int, *keys: tuple[str, str]) -> list[dict[str, Any]]:
    return [index(f"index-{number}", *keys) for number in range(count)]


def projected(kind: str | None, *names: str) -> dict[str, Any]:
    projection: dict[str, Any] = {} if kind is None else {"ProjectionType": kind}
    return {"Projection": projection | ({"NonKeyAttributes": [*names]} if names else {})}


PROVISIONED: dict[str, Any] = {"BillingMode": "PROVISIONED", "ProvisionedThroughput": THROUGHPUT}


@pytest.mark.parametrize(
    ("request_body", "message"),
    [
        pytest.param(indexed(local=[]), INVALID + "List of LocalSecondaryIndexes is empty", id="no local index"),
        pytest.param(indexed(global_=[]), INVALID + "List of GlobalSecondaryIndexes is empty", id="no global index"),
        pytest.param(
            indexed(local=[index("abc", C)], KeySchema=schema(A), AttributeDefinitions=AB),
            INVALID
            + "Table KeySchema does not have a range key, which is required when specifying a LocalSecondaryIndex",
            id="local: a table without a range key",
        ),
        pytest.param(
            indexed(local=[index("abc", C, D), index("abc", ("e", "RANGE"))], AttributeDefinitions=AB),
            undefined_keys_message("c", "d"),
            id="local: undefined keys",
        ),
        pytest.param(indexed(local=[index("abc", ("a", "RANGE"))]), FIRST_NOT_HASH, id="local: no hash key"),
        pytest.param(indexed(local=[index("abc", A, A)]), SAME_NAME, id="local: one attribute twice"),
        pytest.param(indexed(local=[index("abc", A, ("b", "HASH"))]), SECOND_NOT_RANGE, id="local: two hash keys"),
        pytest.param(
            indexed(local=[index("abc", ("b", "HASH"))]),
            INVALID + "Index KeySchema does not have a range key for index: abc",
            id="local: no range key",
        ),
        pytest.param(
            indexed(local=[index("abc", ("b", "HASH"), ("a", "RANGE"))]),
            INVALID + "Index KeySchema does not have the same leading hash key as table KeySchema for index: abc. "
            "index hash key: b, table hash key: a",
            id="local: another hash key",
        ),
        pytest.param(
            indexed(global_=[index("abc", C)], AttributeDefinitions=AB),
            undefined_keys_message("c"),
            id="global: undefined key",
        ),
        pytest.param(indexed(global_=[index("abc", ("a", "RANGE"))]), FIRST_NOT_HASH, id="global: no hash key"),
        pytest.param(indexed(global_=[index("abc", A, A)]), SAME_NAME, id="global: one attribute twice"),
        pytest.param(
            indexed(global_=[index("abc", A, C, C)]),
            "The KeySchema contains multiple key attributes with the same name",
            id="global: one of three attributes twice",
        ),
        pytest.param(
            indexed(global_=[index("abc", A, C, ("b", "HASH"))]),
            INVALID + "All HASH key attributes must precede RANGE key attributes in the KeySchema",
            id="global: hash after range",
        ),
        pytest.param(
            indexed(global_=[index("abc", *((f"h{number}", "HASH") for number in range(5)))]),
            INVALID + "The KeySchema exceeds the maximum allowed number of HASH key attributes",
            id="global: five hash keys",
        ),
        pytest.param(
            indexed(global_=[index("abc", A, *((f"r{number}", "RANGE") for number in range(5)))]),
            INVALID + "The KeySchema exceeds the maximum allowed number of RANGE key attributes",
            id="global: five range keys",
        ),
        pytest.param(
            indexed(
                global_=[index("abc", A, **projected(None))],
                AttributeDefinitions=attribute_definitions("a", "b", "x"),
            ),
            INVALID + "Some AttributeDefinitions are not used. AttributeDefinitions: [a, b, x], keys used: [a, b]",
            id="an unused definition comes before projections",
        ),
        pytest.param(
            body(AttributeDefinitions=attribute_definitions("artist") + attribute_definitions("artist N")),
            "Attribute Name is duplicated: artist",
            id="a definition twice",
        ),
        *(
            pytest.param(with_one_index(kind, **projection), message, id=f"{kind}: {case}")
            for kind in ("local", "global")
            for projection, message, case in (
                (projected(None), NO_TYPE, "no projection type"),
                (projected(None, "x"), NO_TYPE, "only projected attributes"),
                (
                    projected("ALL", "x"),
                    INVALID + "ProjectionType is ALL, but NonKeyAttributes is specified",
                    "ALL with attributes",
                ),
                (
                    projected("KEYS_ONLY", "x"),
                    INVALID + "ProjectionType is KEYS_ONLY, but NonKeyAttributes is specified",
                    "KEYS_ONLY with attributes",
                ),
                (
                    projected("INCLUDE"),
                    INVALID + "ProjectionType is INCLUDE, but NonKeyAttributes is not specified",
                    "INCLUDE without attributes",
                ),
                (
                    projected("INCLUDE", "x", "y", "x"),
                    INVALID + "Duplicate element in NonKeyAttributes: x",
                    "INCLUDE with a duplicate",
                ),
            )
        ),
        pytest.param(
            indexed(global_=[index("abc", A, ProvisionedThroughput=THROUGHPUT)]),
            INVALID
            + "ProvisionedThroughput should not be specified for index: abc when BillingMode is PAY_PER_REQUEST",
            id="global: units in an on-demand table",
        ),
        pytest.param(
            indexed(global_=[index("abc", A)], **PROVISIONED),
            INVALID + "ProvisionedThroughput is not specified for index: abc",
            id="global: no units in a provisioned table",
        ),
        pytest.param(
            indexed(global_=[index("abc", A, OnDemandThroughput={"MaxReadRequestUnits": 0})]),
            INVALID + "Requested MaxReadRequestUnits for OnDemandThroughput for index : abc is outside of valid range",
            id="global: on-demand limit of zero",
        ),
        pytest.param(
            indexed(global_=[index("abc", A, WarmThroughput={"ReadUnitsPerSecond": 11999})]),
            INVALID
            + "Requested ReadUnitsPerSecond for WarmThroughput for index abc is lower than initial throughput for "
            "OnDemand",
            id="global: warm throughput below the on-demand minimum",
        ),
        pytest.param(
            body(OnDemandThroughput={"MaxWriteRequestUnits": 1}, **PROVISIONED),
            INVALID + "MaxWriteRequestUnits for OnDemandThroughput cannot be specified when the table BillingMode is "
            "PROVISIONED",
            id="on-demand limit of a provisioned table",
        ),
        pytest.param(
            body(WarmThroughput={"WriteUnitsPerSecond": 4}, **PROVISIONED),
            INVALID + "Requested WriteUnitsPerSecond for WarmThroughput for table is lower than WriteCapacityUnits of "
            "ProvisionedThroughput",
            id="warm throughput below the provisioned throughput",
        ),
        pytest.param(
            indexed(local=[index("abc", A, B)], global_=[index("abc", A, B)]),
            INVALID + "Duplicate index name: abc",
            id="one name twice",
        ),
        pytest.param(
            indexed(local=many_indexes(6, A, B)),
            INVALID + "Number of LocalSecondaryIndexes exceeds per-table limit of 5",
            id="six local indexes",
        ),
        pytest.param(
            indexed(global_=many_indexes(21, A, B)),
            INVALID + "GlobalSecondaryIndex count exceeds the per-table limit of 20",
            id="twenty-one global indexes",
        ),
        pytest.param(
            body(StreamSpecification={"StreamEnabled": False, "StreamViewType": "NEW_IMAGE"}),
            INVALID + "Table is being created with a stream disabled, UpdateViewType should not be specified",
            id="view type for a disabled stream",
        ),
        pytest.param(
            body(StreamSpecification={"StreamEnabled": True}),
            INVALID + "Table is being created with a stream enabled, UpdateViewType is required",
            id="stream without a view type",
        ),
    ],
)
def test_invalid_index_throughput_or_stream_is_refused(request_body: dict[str, Any], message: str) -> None:
    assert refusal(parse, request_body).validation_message == message


def test_projected_attributes_are_limited_to_100_across_all_indexes() -> None:
    def projecting(counts: list[int]) -> dict[str, Any]:
        return indexed(
            global_=[
                index(f"index-{number}", A, **projected("INCLUDE", *(f"n{attribute}" for attribute in range(count))))
                for number, count in enumerate(counts)
            ]
        )

    assert len(parse(projecting([20] * 5)).indexes) == 5
    message = refusal(parse, projecting([20] * 5 + [1])).validation_message
    assert message.endswith("in all indexes exceeds limit of 100, number of projected attributes:101")


def test_resource_policy_is_stored_as_compact_json() -> None:
    assert parse(body(ResourcePolicy='{"Statement": {"Resource": "*"}}')).policy == '{"Statement":{"Resource":"*"}}'
    assert "invalid Json" in refusal(parse, body(ResourcePolicy="{")).validation_message


def test_multi_account_global_tables_are_refused_as_unsupported() -> None:
    assert refusal(parse, body(GlobalTableSourceArn="arn:aws:dynamodb:eu-west-1:0:table/t")).validation_message == (
        "Multi-account global tables (GlobalTableSourceArn): not supported by this version of Trizone"
    )


def test_more_than_50_tags_or_duplicate_tag_keys_are_refused() -> None:
    tags = [{"Key": f"k{number}", "Value": "v"} for number in range(51)]
    assert parse(body(Tags=tags[:50])).settings["Tags"] == tags[:50]
    assert (
        refusal(parse, body(Tags=tags)).validation_message
        == "Number of Tags exceed the current limit for the provided ResourceArn"
    )
    assert (
        refusal(parse, body(Tags=[tags[0], tags[0]])).validation_message
        == "Duplicate Tag Keys provided as input: Duplicate Tag Key found k0"
    )
