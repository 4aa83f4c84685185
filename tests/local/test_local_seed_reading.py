"""How `--seed` reads each file format, and how it refuses invalid files."""

import gzip
import json
import os
from pathlib import Path
from typing import Any

import pytest
from refusals import refusal
from table_builder import LocalIndex, table_definition
from vector_requests import vector_index

from dynamo.records import record_json
from local.base.errors import CommandError
from local.seed.items import Budget
from local.seed.model import Replicas, SeedTable
from local.seed.reading import read_seed
from services.imports.text import RECORD_CHARACTERS_MAX

pytestmark = pytest.mark.unit

SEEDS = Path(__file__).parent / "seeds"
STOCK = (SEEDS / "create_table.json").read_text()
TEMPLATE = (SEEDS / "template.yaml").read_text(encoding="utf-8")
WORKBENCH = (SEEDS / "workbench.json").read_text(encoding="utf-8")
GLOBAL = (SEEDS / "global.template.json").read_text()
VECTORS = (SEEDS / "vectors.yaml").read_text()
ITEM = '{"id": {"S": "é"}, "count": {"N": "3"}}'
AMBIGUOUS_TABLE = "cannot tell which table these items belong to"
Files = dict[str, str | bytes]


def tables_of(directory: Path, files: Files, **options: Any) -> dict[str, SeedTable]:
    for name, content in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_bytes(content.encode() if isinstance(content, str) else content)
    paths = [directory / name for name in dict.fromkeys(name.split("/")[0] for name in files)]
    return {table.name: table for table in read_seed(paths, "eu-west-1", **options).tables}


def items_of(table: SeedTable) -> list[Any]:
    return [json.loads(record_json(record)) for record in table.records]


def named(expression: str) -> str:
    return TEMPLATE.replace("!Sub orders-${Stage}", expression)


@pytest.mark.parametrize(
    "data", [TEMPLATE.encode(), TEMPLATE.replace("\n", "\r\n").encode("utf-16")], ids=["utf8", "utf16"]
)
def test_seed_from_a_cloudformation_template_matches_the_tables_aws_would_create(tmp_path: Path, data: bytes) -> None:
    tables = tables_of(tmp_path, {"stack.template": data})
    assert list(tables) == ["orders-dev", "Sessions"]
    orders = tables["orders-dev"].request
    assert orders["ProvisionedThroughput"] == {"ReadCapacityUnits": 7, "WriteCapacityUnits": 5}
    (index,) = orders["GlobalSecondaryIndexes"]
    assert index["IndexName"] == "by-status"
    assert index["ProvisionedThroughput"] == {"ReadCapacityUnits": 7, "WriteCapacityUnits": 2}
    assert orders["StreamSpecification"] == {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
    assert orders["Tags"] == [{"Key": "stage", "Value": "dev"}]
    assert tables["orders-dev"].ttl_attribute == "expires"
    assert tables["Sessions"].request["AttributeDefinitions"] == [{"AttributeName": "id", "AttributeType": "S"}]


@pytest.mark.parametrize(
    ("expression", "name"),
    [
        ("!Sub ${AWS::StackName}-${AWS::Region}-${AWS::AccountId}", "local-eu-west-1-000000000000"),
        ("!Sub ['${a}-${Stage}', {a: !Ref AWS::Partition}]", "aws-dev"),
        ("!Select [1, !Split ['/', a/second]]", "second"),
        ("!FindInMap [Sizes, test, Name, {DefaultValue: other}]", "other"),
        ("{'Fn::If': [IsProd, !GetAtt Api.Arn, !Ref AWS::NoValue]}", "Orders"),
        ("007", "007"),
    ],
)
def test_cloudformation_intrinsic_functions_in_a_table_name_are_evaluated(
    tmp_path: Path, expression: str, name: str
) -> None:
    assert name in tables_of(tmp_path, {"t.yaml": named(expression)})


def test_seeded_global_table_gets_capacity_and_tags_of_the_local_region(tmp_path: Path) -> None:
    template = json.loads(GLOBAL)
    properties = template["Resources"]["Songs4F2A"]["Properties"]
    properties["BillingMode"] = "PROVISIONED"
    properties["WriteProvisionedThroughputSettings"] = {"WriteCapacityAutoScalingSettings": {"MinCapacity": 2}}
    properties["Replicas"][1]["ReadProvisionedThroughputSettings"] = {"ReadCapacityUnits": 9}
    songs = tables_of(tmp_path, {"t.json": json.dumps(template)})["songs"]
    assert songs.replicas == Replicas(("us-west-2", "eu-west-1"))
    assert songs.request["ProvisionedThroughput"] == {"ReadCapacityUnits": 9, "WriteCapacityUnits": 2}
    assert songs.request["Tags"] == [{"Key": "home", "Value": "eu-west-1"}]


def test_nosql_workbench_model_is_read_with_its_indexes_and_facet_items(tmp_path: Path) -> None:
    books = tables_of(tmp_path, {"model.json": WORKBENCH})["books"]
    assert [item["SK"]["S"] for item in items_of(books)] == ["book", "loan#Zoë"]
    assert books.index_counts == {"by-year": 1}
    assert books.request["GlobalSecondaryIndexes"][0]["ProvisionedThroughput"]["WriteCapacityUnits"] == 4


def test_seed_file_may_mix_create_table_requests_and_describe_table_output(tmp_path: Path) -> None:
    described = json.loads(STOCK) | {"TableName": "copy", "TableStatus": "ACTIVE", "ItemCount": 4}
    described["BillingModeSummary"] = {"BillingMode": described.pop("BillingMode")}
    for part in (described, *described["GlobalSecondaryIndexes"]):
        part["ProvisionedThroughput"] = {"ReadCapacityUnits": 0, "WriteCapacityUnits": 0, "NumberOfDecreasesToday": 0}
    tables = tables_of(tmp_path, {"t.json": f"[{STOCK}, {json.dumps({'Table': described})}]"})
    assert tables["stock"].request == json.loads(STOCK)
    assert tables["copy"].request == json.loads(STOCK) | {"TableName": "copy"}


ITEM_FILES: Files = {
    "export.json.gz": gzip.compress(f'{{"Item": {ITEM}}}\n'.encode(), mtime=0),
    "scan.json": f'{{"LastEvaluatedKey": {{}}, "Items": [{ITEM}], "Count": 1, "ConsumedCapacity": null}}',
    "large-scan.json": f'{{"Items": [{" " * RECORD_CHARACTERS_MAX}{ITEM}], "Count": 1}}',
    "batch.json": f'{{"stock": [{{"PutRequest": {{"Item": {ITEM}}}}}]}}',
    "request.json": f'{{"RequestItems": {{"stock": [{{"PutRequest": {{"Item": {ITEM}}}}}]}}}}',
    "repeated.json": f"[{ITEM}, {ITEM}]",
    "bare-number.json": '{"id": {"S": "é"}, "count": {"N": 3}}',
    "powershell.json": '[{"id": "é", "count": 3.0}]'.encode("utf-16"),
    "plain-lines": '\ufeff{"id": "é", "count": 3}\r\n',
    "excel.csv": "\ufeffsep=;\r\nid;count\r\né;3\r\n;\r\n",
    "tabs.txt": "id\tcount\né\t3\n",
}


@pytest.mark.parametrize("name", ITEM_FILES)
def test_seed_item_is_parsed_identically_from_every_file_format(tmp_path: Path, name: str) -> None:
    stock = tables_of(tmp_path, {name: ITEM_FILES[name], "table.json": STOCK})["stock"]
    assert items_of(stock) == [json.loads(ITEM)]


def test_plain_json_item_is_converted_without_losing_precision_or_attributes(tmp_path: Path) -> None:
    text = '{"Items": [{"id": "b"}], "Item": 0.10000000000000000000000000000000000001, "id": "a", "S": [null, true]}'
    assert items_of(tables_of(tmp_path, {"t.json": STOCK, "i.json": text})["stock"]) == [
        {
            "Items": {"L": [{"M": {"id": {"S": "b"}}}]},
            "Item": {"N": "0.10000000000000000000000000000000000001"},
            "id": {"S": "a"},
            "S": {"L": [{"NULL": True}, {"BOOL": True}]},
        }
    ]


def test_item_files_are_assigned_to_tables_by_file_or_directory_name(tmp_path: Path) -> None:
    files: Files = {
        "seed/Orders.csv": "customer,number,expires,zip\nann,1,1700000000,007\n",
        "seed/notes.txt": "Not a seed.",
        "seed/sessions.items.json": '{"id": "a"}',
        "seed/stock/AWSDynamoDB/01-ab/data/empty.json.gz": gzip.compress(b""),
        "seed/stock/AWSDynamoDB/01-ab/data/x.json": ITEM,
        "seed/stock/AWSDynamoDB/01-ab/manifest-summary.json": '{"version": "2020-06-30"}',
        "seed/tables/stock.json": STOCK,
        "seed/template.yaml": TEMPLATE,
        "seed/cdk/cdk.out": "{}",
        "seed/cdk/tree.json": '{"version": "tree-0.1"}',
        "seed/cdk/Api.template.json": '{"Resources": {"Queue": {"Type": "AWS::SQS::Queue"}}}',
        "seed/cdk/Data.template.json": GLOBAL,
    }
    tables = tables_of(tmp_path, files)
    counts = {name: len(table.records) for name, table in tables.items()}
    assert counts == {"orders-dev": 1, "Sessions": 1, "stock": 1, "songs": 0}
    assert items_of(tables["orders-dev"]) == [
        {"customer": {"S": "ann"}, "number": {"N": "1"}, "expires": {"N": "1700000000"}, "zip": {"S": "007"}}
    ]


BOMB = "a0: &a0 [x, x]\n" + "".join(f"a{n + 1}: &a{n + 1} [*a{n}, *a{n}, *a{n}, *a{n}]\n" for n in range(20))
BAD_TABLES = {
    "no-default": (named("!Ref ApiKey"), 29, "the parameter 'ApiKey' has no Default"),
    "misspelled-parameter": (named("!Sub a-${Stag}"), 29, 'did you mean "Stage"?'),
    "resource": (named("!Sub a-${Api.Arn}"), 29, "cannot resolve 'Api.Arn'"),
    "import": (named("!ImportValue name"), 29, "cannot resolve Fn::ImportValue"),
    "dynamic-reference": (named("'{{resolve:ssm:name}}'"), 29, "dynamic reference"),
    "mapping": (named("!FindInMap [Sizes, test, Name]"), 29, "Mappings has no value for Sizes / test / Name"),
    "null-name": (named(""), 29, "a value is required"),
    "invalid-name": (named("my orders"), 29, "regular expression pattern"),
    "circular": (TEMPLATE.replace("!Equals [!Ref Stage, prod]", "!Condition IsProd"), 17, "refers to itself"),
    "misspelled-property": (TEMPLATE.replace("TimeToLiveSpec", "TimeToLifeSpec"), 50, "TimeToLiveSpecification"),
    "misspelled-type": (TEMPLATE.replace("DynamoDB::", "DynamoDb::"), 27, "unknown type"),
    "alias-bomb": (BOMB, 1, "too large"),
    "recursive-alias": ("a: &a [*a]", 1, "nested too deeply"),
    "cp1252": (named("café").encode("cp1252"), 3, "save the file as UTF-8"),
    "no-tables": ("Resources: {Queue: {Type: 'AWS::SQS::Queue'}}", 1, "defines no table"),
    "ssm": (GLOBAL.replace('"songs"', '{"Ref": "BootstrapVersion"}'), 6, "Parameter Store"),
    "strong": (GLOBAL.replace('"Bill', '"MultiRegionConsistency": "STRONG", "Bill'), 5, "Unsupported replica count"),
    "key-type": (STOCK.replace('"N"', '"Number"'), 5, "got 'Number'"),
    "surrogate": (STOCK.replace('"count"', r'"\ud800"'), 5, "unpaired surrogate"),
    "router-rule": (STOCK.replace("PAY_PER_REQUEST", "PROVISIONED"), 1, "must both be specified"),
    "duplicate-member": (STOCK.replace('"Bill', '"TableName": "b", "Bill'), 15, "first defined on line 2"),
    "defined-twice": (STOCK * 2, 17, "already defined at bad:1"),
    "comment": (f"{STOCK}// end", 17, "JSON has no comments"),
    "workbench-units": (WORKBENCH.replace(": 3,", ': "n/a",'), 24, "expected a whole number"),
    "workbench-item": (WORKBENCH.replace('{"N": "1851"}', '{"S": "1851"}'), 22, "Type mismatch for Index Key year"),
    "serverless": ("service: shop\nprovider: {name: aws}\n", 1, "defines no table"),
    "ttl": (STOCK.replace('"Bill', '"TimeToLiveSpecification": {}, "Bill'), 15, "CreateTable has no such member"),
    "empty": ("\n", 1, "the file is empty"),
    "only-items": (ITEM, 1, "the seed has no table"),
}


@pytest.mark.parametrize("case", BAD_TABLES)
def test_invalid_table_definition_is_refused_with_the_line_number_and_cause(tmp_path: Path, case: str) -> None:
    content, line, cause = BAD_TABLES[case]
    message = refusal(tables_of, tmp_path, {"bad": content}).usage_message.replace(f"{tmp_path}/", "")
    assert message.startswith(f"bad:{line}: "), message
    assert cause in message


BAD_ITEMS = {
    "duplicate.csv": ("id,count\na,1\na,2\n", 3, 'duplicate key id="a"'),
    "duplicate.json": ('{"Items": [\n{"id": "a"},\n{"id": "a", "b": 1}]}', 3, 'duplicate key id="a"'),
    "missing-key.json": ('{"id": "a"}\n{"ID": "b"}', 2, "no key attribute 'id'; it has ID"),
    "metadata.json": ('{"ID": "b", "Metadata": {}}', 1, "no key attribute 'id'; it has ID, Metadata"),
    "key-type.json": ('[{"a": 1,\n"id": 5}]', 2, "expected: S actual: N"),
    "digits.json": ('{"id": "a", "n": 1%s1}' % ("0" * 40), 1, "38 significant digits"),
    "nan.json": ('{"id": "a", "n": NaN}', 1, "cannot be converted to a numeric value"),
    "deep.json": ('{"id": "a", "n": %s}' % ("[" * 500 + "]" * 500), 1, "Nesting Levels"),
    "large.json": (json.dumps({"id": "a", "b": "x" * 410_000}), 1, "Item size has exceeded"),
    "surrogate.json": ('{"id": "\\ud800"}', 1, "surrogate"),
    "truncated.json": ('[{"id": "a"},\n', 2, "may be truncated"),
    "other-table.json": ('{"stok": [{"PutRequest": {"Item": {}}}]}', 1, 'did you mean "stock"?'),
    "delete.json": ('{"stock": [\n{"DeleteRequest": {"Key": {}}}]}', 2, "can only add items"),
    "number.csv": ('id,count\na,"1,200"\n', 2, "attribute 'count'"),
    "header-case.csv": ("ID,count\na,1\n", 1, "case-sensitive"),
    "cp1252.csv": ("id\né\n".encode("cp1252"), 2, "save the file as UTF-8"),
    "workbook.xlsx": (b"PK\x03\x04data", 1, "Excel workbook"),
}


@pytest.mark.parametrize("name", BAD_ITEMS)
def test_invalid_seed_item_is_reported_with_its_line_number_and_cause(tmp_path: Path, name: str) -> None:
    content, line, cause = BAD_ITEMS[name]
    message = refusal(tables_of, tmp_path, {"table.json": STOCK, name: content}).usage_message.removeprefix(
        f"{tmp_path}/"
    )
    assert message.startswith(f"{name}:{line}: "), message
    assert cause in message
    assert "skipped" not in message
    assert "specify" not in message


def test_item_file_is_refused_if_its_target_table_is_ambiguous(tmp_path: Path) -> None:
    message = refusal(tables_of, tmp_path, {"t.yaml": TEMPLATE, "items.json": '{"id": "a"}'}).usage_message
    assert message == f"{tmp_path}/items.json:1: {AMBIGUOUS_TABLE}; the seed has orders-dev, Sessions"


def test_seed_file_named_after_an_unknown_table_is_refused(tmp_path: Path) -> None:
    message = refusal(
        tables_of, tmp_path, {"s/t.json": STOCK, "s/stock.json": ITEM, "s/customers.json": '{"id": "a"}'}
    ).usage_message
    assert message == f"{tmp_path}/s/customers.json:1: {AMBIGUOUS_TABLE}; the seed has stock"


def test_seed_with_too_many_items_is_refused(tmp_path: Path) -> None:
    message = refusal(
        tables_of, tmp_path, {"t.json": STOCK, "i.csv": "id\na\nb\nc\n"}, budget=Budget(items_max=2)
    ).usage_message
    assert message.startswith(f"{tmp_path}/i.csv:4: a seed can have at most 2 items")


def test_unreadable_seed_file_is_named_in_the_error(tmp_path: Path) -> None:
    assert (
        "damaged or truncated"
        in refusal(tables_of, tmp_path, {"t.json.gz": gzip.compress(STOCK.encode())[:-9]}).usage_message
    )
    os.mkfifo(tmp_path / "pipe")
    (tmp_path / "nothing").mkdir()
    for name, cause in {"pipe": "not a regular file", "gone": "No such file", "nothing": "has no files"}.items():
        with pytest.raises(CommandError, match=f"{name}: .*{cause}"):
            read_seed([tmp_path / name])


def test_vector_indexes_are_read_from_each_table_definition_format(tmp_path: Path) -> None:
    request = tables_of(tmp_path, {"t.yaml": VECTORS})["notes"].request
    index = vector_index("similar", hashed="tenant")
    resource = {"Type": "AWS::DynamoDB::GlobalTable", "Properties": request | {"Replicas": [{"Region": "eu-west-1"}]}}
    for name, document in {
        "request.json": request,
        "described.json": {"Table": request | {"VectorIndexes": [index | {"IndexStatus": "ACTIVE", "ItemCount": 3}]}},
        "global.json": {"Resources": {"Notes": resource}},
        "serverless.yml": {"service": "s", "provider": {"name": "aws"}, "resources": {"Resources": {"N": resource}}},
    }.items():
        assert tables_of(tmp_path, {name: json.dumps(document)})["notes"].request["VectorIndexes"] == [index], name


def test_vector_index_item_count_excludes_items_missing_an_indexed_attribute(tmp_path: Path) -> None:
    items = [{"id": "a", "tenant": "t", "v": [1e-7, 2]}, {"id": "b", "tenant": "t"}, {"id": "c", "v": [1, 2]}]
    notes = tables_of(tmp_path, {"t.yaml": VECTORS, "notes.json": json.dumps(items)})["notes"]
    assert notes.index_counts == {"similar": 1}


@pytest.mark.parametrize(
    ("vector", "reason"), [("[1]", "Expected: 2, Actual: 1"), ('[1, "2"]', "v[1]"), ("[1e39, 0]", "valid range")]
)
def test_a_bad_vector_is_refused_at_its_line(tmp_path: Path, vector: str, reason: str) -> None:
    items = f'[{{"id": "a"}},\n{{"id": "b",\n"v": {vector}}}]'
    message = refusal(tables_of, tmp_path, {"t.yaml": VECTORS, "notes.json": items}).usage_message
    assert message.startswith(f"{tmp_path}/notes.json:3")
    assert reason in message


def test_jest_dynalite_config_is_read_with_its_tables_and_items(tmp_path):
    table = {
        "TableName": "people",
        "KeySchema": [{"AttributeName": "id", "KeyType": "HASH", "KeyTyp": "RANGE"}],
        "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}],
        "BillingMode": "PAY_PER_REQUEST",
        "ProvisionedThroughput": {"ReadCapacityUnits": 1, "WriteCapacityUnits": 1},
        "data": [{"id": "é", "count": 3}],
    }
    text = json.dumps({"tables": [table], "basePort": 8000})
    assert items_of(tables_of(tmp_path, {"config.json": text})["people"]) == [json.loads(ITEM)]
    (warning,) = read_seed([tmp_path]).warnings
    assert "tables[0].KeySchema[0].KeyTyp: ignored" in warning
    assert "jest-dynalite as JSON" in refusal(tables_of, tmp_path, {"config.yaml": text}).usage_message
    script = {"jest-dynalite-config.js": f"module.exports = {text}"}
    assert "trizone-test" in refusal(tables_of, tmp_path, script).error.hint


@pytest.mark.parametrize("name", ["PROD.TFVARS", "prod.TFVARS.json", "main.tf.JSON", "prod.tfvars.gz"])
def test_terraform_file_with_a_wrong_extension_is_refused_rather_than_read_as_items(tmp_path, name):
    assert (
        "the name of a Terraform file must end in"
        in refusal(tables_of, tmp_path, {"t.json": STOCK, name: ITEM}).usage_message
    )


def test_local_index_counts_toward_an_items_size_only_with_what_it_projects(tmp_path: Path) -> None:
    def seed(projection: str) -> dict[str, SeedTable]:
        table = table_definition("large", "pk, sk", LocalIndex("by_tag", "pk, tag", projection))
        item = {"pk": {"S": "a"}, "sk": {"S": "b"}, "tag": {"S": "c"}, "text": {"S": "x" * 250_000}}
        return tables_of(tmp_path, {"t.json": json.dumps(table), "large.json": json.dumps({"Item": item})})

    assert len(seed("KEYS_ONLY")["large"].records) == 1
    with pytest.raises(CommandError, match="Item size has exceeded"):
        seed("ALL")
