"""The parameters of templates, serverless.yml, and how both work in a seed that is cached or uploaded."""

import json
import warnings
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from pytest_trizone.errors import InvalidUsage
from pytest_trizone.seed_reports import SeedReports
from pytest_trizone.uploads import uploads_of
from refusals import Refusal, refusal

from local.control import seeds
from local.data_dir.folder import ClusterFolder
from local.seed.nodes import strings_in
from local.seed.reading import read_seed, read_source
from local.seed.remembered import Source, parse_parameters, remember_seed, remembered_source

pytestmark = pytest.mark.unit

RESOURCES = "Resources:\n  T:\n    Type: AWS::Serverless::SimpleTable\n    Properties:\n      TableName: NAME\n"
PARAMETERS = """Parameters:
  Stage: {Type: String, AllowedValues: [test, live]}
  Team: {Type: String, Default: core, AllowedPattern: '[a-z]+', MaxLength: 5}
  Size: {Type: Number, MinValue: 1}
  Names: {Type: CommaDelimitedList, AllowedValues: [one, two]}
  Stored: {Type: 'AWS::SSM::Parameter::Value<String>', Default: /path}
"""
SERVICE = """service: notes
provider: {name: aws}
params: {default: {size: small}, live: {size: large}}
stages: {test: {params: {size: tiny}}}
custom:
  stage: ${opt:stage, 'dev'}
  names: {dev: first, live: second}
  list: [zero, one]
  loop: ${self:custom.loop}
  secret: ${ssm:/never/needed}
  config: ${file(config/${self:custom.stage}.json)}
"""
HELPERS = {"config/dev.json": '{"name": "json-${sls:stage}"}', "config/live.json": "{}", "names.js": "throw 1"}


def template(name: str, rest: str = PARAMETERS) -> dict[str, str]:
    return {"t.yaml": RESOURCES.replace("NAME", name) + rest}


def service(name: str) -> dict[str, str]:
    return {"serverless.yml": "resources:\n " + RESOURCES.replace("\n", "\n ").replace("NAME", name) + "\n" + SERVICE}


def write(directory: Path, files: dict[str, str]) -> Path:
    """Write the files and return the path of the first."""
    for name, content in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_bytes(content.encode("latin-1"))
    return directory / next(iter(files))


def names_in(path: Path, given: str = "", **environment: str) -> list[str]:
    seed = read_seed([path], "eu-west-1", parse_parameters(given.split()), environment=environment)
    return [table.name for table in seed.tables]


def message_and_hint(failure: Refusal, directory: Path) -> str:
    """The text of a usage error, with paths relative to the directory."""
    return f"{failure.usage_message} | {failure.error.hint}".replace(f"{directory}/", "")


@pytest.mark.parametrize(
    ("expression", "given", "name"),
    [
        ("!Sub ${Team}-${Stage}", "Stage=live Stage=test Size=1", "core-test"),
        ("!Join ['-', !Ref Names]", "Names=two,one", "two-one"),
        ("!Select [1, !Split ['-', !Ref AWS::StackName]]", "AWS::StackName=shop-test", "test"),
        ("!Ref Stored", "Stored=value", "value"),
        ("{Fn::ImportValue: !Sub '${Team}-name'}", "core-name=value", "value"),
        ("!GetAtt Other.Name", "Other.Name=value", "value"),
        ("'a-{{resolve:ssm:/name}}'", "ssm:/name=b", "a-b"),
    ],
)
def test_error_for_an_unresolved_template_value_names_the_parameter_to_pass(tmp_path, expression, given, name):
    path = write(tmp_path, template(expression))
    message = message_and_hint(refusal(names_in, path), tmp_path)
    assert message.startswith("t.yaml:5: ")
    assert message.endswith(f"pass --seed-parameter {given.partition('=')[0]}=VALUE")
    assert names_in(path, given) == [name]


@pytest.mark.parametrize(
    ("given", "cause"),
    [
        ("Stage=prod", "t.yaml:7: Parameters.Stage.AllowedValues: expected one of test, live, got 'prod'"),
        ("Team=a1", "'a1' does not match [a-z]+"),
        ("Team=abcdef", "MaxLength: 'abcdef' is outside the limit of 5"),
        ("Size=0", "MinValue"),
        ("Size=big", "expected a number"),
        ("Names=one,three", "got 'three'"),
        ("Stag=test", "takes the parameter 'Stag'; did you mean \"Stage\""),
        ("Stage", "must have the form NAME=VALUE"),
    ],
)
def test_unknown_or_invalid_template_parameter_is_refused(tmp_path, given, cause):
    path = write(tmp_path, template("!Join ['', [!Sub '${Stage}${Team}${Size}', !Select [0, !Ref Names]]]"))
    assert cause in refusal(names_in, path, f"Stage=test Size=1 Names=one {given}").usage_message


@pytest.mark.parametrize(
    "rest",
    [
        "  Q: {Type: 'AWS::SQS::Queue', Properties: {A: 1, A: 2, B: {{ jinja }}, C: !Rain::Embed a}}\n  Q: {}\n",
        "  Empty:\n  Text: a\n  Module: {Type: !Rain::Module a.yml}\n  Untyped: {Properties: {}}\n",
        "  Fn::Transform: {Name: 'AWS::Include'}\n  Fn::ForEach::Q: [Id, [a], {Q: {Type: 'AWS::SQS::Queue'}}]\n",
        "Parameters: [a]\nConditions: {A: !Not [!Condition A]}\nOutputs: &a {}\nOutputs: &a {}\n",
        "Description: caf\xe9 \x07 # \x92\n---\n",
    ],
)
def test_template_errors_outside_table_resources_are_ignored(tmp_path, rest):
    assert names_in(write(tmp_path, template("orders", rest))) == ["orders"]


@pytest.mark.parametrize(
    ("rest", "cause"),
    [
        ("      TableName: other\n", "t.yaml:6: Resources.T.Properties.TableName: duplicate key"),
        ("  Q: {}\n  Q: {Type: 'AWS::DynamoDB::Table'}\n", "t.yaml:7: Resources.Q: duplicate key"),
        ("Parameters: {P: {Default: one, Default: two}}", "t.yaml:6: Parameters.P.Default: duplicate key"),
        ("  Fn::ForEach::T: [Id, [a], {U: {Type: 'AWS::DynamoDB::Table'}}]", "loops are not expanded"),
    ],
)
def test_template_with_duplicate_yaml_keys_or_a_table_loop_is_refused(tmp_path, rest, cause):
    path = write(tmp_path, template("!Ref P" if "P:" in rest else "orders", rest))
    assert cause in refusal(names_in, path).usage_message


def test_duplicate_json_keys_in_a_template_are_allowed_outside_table_definitions(tmp_path):
    text = '{"Outputs": {}, "Outputs": {},\n"Resources": {"Orders": {"Type": "AWS::Serverless::SimpleTable"}}}'
    assert names_in(write(tmp_path, {"t.json": text})) == ["Orders"]
    repeated = text.replace('Table"', 'Table", "Properties": {"TableName": "a", "TableName": "b"}')
    path = write(tmp_path, {"t.json": repeated})
    assert "t.json:2: Resources.Orders.Properties.TableName: dup" in refusal(names_in, path).usage_message


@pytest.mark.parametrize(
    ("expression", "given", "name"),
    [
        ("${self:service}-${self:provider.stage}-${self:service.name}", "", "notes-dev-notes"),
        ("${self:custom.names.${self:custom.stage}}-${sls:stage}", "stage=live", "second-live"),
        ("${env:SET}-${env:UNSET, opt:x, self:custom.list.1}-${opt:x, 5}", "", "set-one-5"),
        ("${env:SET}", "SET=given", "given"),
        ("${env:SET, ssm:/a}-${opt:x, ${self:service}}-${opt:x, '${sls:stage}.a'}", "", "set-notes-dev.a"),
        ("${param:size}", "", "small"),
        ("${param:size}", "stage=live", "large"),
        ("${param:size}", "stage=test", "tiny"),
        ("${aws:region}-${aws:accountId}", "", "eu-west-1-000000000000"),
        ("!Sub ${AWS::StackName}-${AWS::Region}-${self:custom.stage}", "", "notes-dev-eu-west-1-dev"),
        ("${self:custom.config.name}", "", "json-dev"),
        ("${file(./config/dev.json):name}-${file(missing.yml):name, 'none'}", "", "json-dev-none"),
        ("${ssm:/name}-${strToBool(1)}", "ssm:/name=given", "given-true"),
    ],
)
def test_a_serverless_variable_is_expanded(tmp_path, expression, given, name):
    assert names_in(write(tmp_path, service(expression) | HELPERS), given, SET="set") == [name]


@pytest.mark.parametrize(
    ("expression", "line", "cause"),
    [
        ("${opt:name}", 6, "${opt:name} has no value | pass --seed-parameter name=VALUE"),
        ("${cf:stack.Name, 'guess'}", 6, "cannot resolve ${cf:stack.Name} without deploying"),
        ("${self:custom.secret}", 17, "pass --seed-parameter ssm:/never/needed=VALUE"),
        ("${file(names.js):name}", 6, "names.js is a script"),
        ("${file(missing.yml):name}", 6, "the file missing.yml does not exist"),
        ("${self:custom.loop}", 16, "refers to itself"),
        ("a-${self:custom.names}", 6, "its value is not a string"),
        ("${self:custom.stage", 6, "no closing brace"),
        ("${opt:stage, dev}", 6, "put a literal fallback in quotes"),
    ],
)
def test_a_serverless_variable_without_a_value_is_refused(tmp_path, expression, line, cause):
    message = message_and_hint(refusal(names_in, write(tmp_path, service(expression) | HELPERS)), tmp_path)
    assert message.startswith(f"serverless.yml:{line}: ")
    assert cause in message


def test_exponential_variable_expansion_is_refused(tmp_path):
    files = service("${self:v25}")
    files["serverless.yml"] += "v0: a\n" + "".join(f"v{n + 1}: ${{self:v{n}}}${{self:v{n}}}\n" for n in range(25))
    assert "the result is longer than" in refusal(names_in, write(tmp_path, files)).usage_message


def test_the_environment_overrides_dotenv_files(tmp_path):
    files = service("${env:A}-${env:B}-${env:C}") | {".env": "A=a # first\nB=b\nC=c\n", ".env.dev": 'export B="dev"'}
    assert names_in(write(tmp_path, files), C="own") == ["a-dev-own"]
    files["serverless.yml"] += "frameworkVersion: '3'\n"
    assert "${env:A} has no value" in refusal(names_in, write(tmp_path, files)).usage_message


PROJECT = {
    "api/serverless.yml": """service: api
functions: ${file(functions.yml)}
custom: ${file(${opt:stage, 'dev'}.json)}
resources:
  - ${file(tables/main.yml)}
  - ${file(broken.yml)}
  - Conditions: {Wanted: !Equals ['${self:custom.wanted}', yes]}
""",
    "api/functions.yml": "get: {schema: '${file(schema.json)}', key: '${env:KEY}'}",
    "api/schema.json": "{}",
    "api/broken.yml": "Resources: [",
    "api/dev.json": '{"wanted": "yes"}',
    "api/live.json": '{"wanted": "yes"}',
    "api/tables/main.yml": RESOURCES.replace("NAME", "${file(../common.yml):name}") + "    Condition: Wanted\n",
    "api/notes.json": '{"id": "a"}',
    "common.yml": "name: ${env:SEED_TEST_NAME, 'notes'}",
}


def test_files_included_by_serverless_yml_are_not_also_read_as_separate_seed_files(tmp_path):
    seed = read_seed([write(tmp_path, PROJECT).parent], parameters={"KEY": "unused"})
    assert [(table.name, len(table.records)) for table in seed.tables] == [("notes", 1)]
    assert seed.tables[0].origin == f"{tmp_path}/api/tables/main.yml:4"


def test_serverless_config_may_be_json_but_not_javascript_or_typescript(tmp_path):
    table = {"Type": "AWS::Serverless::SimpleTable", "Properties": {"TableName": "${self:service}"}}
    text = json.dumps({"service": "notes", "resources": {"Resources": {"T": table}}})
    assert names_in(write(tmp_path, {"serverless.json": text})) == ["notes"]
    assert "never runs code" in refusal(names_in, write(tmp_path, {"serverless.ts": "export default {}"})).usage_message
    files = {"serverless.yml": "service: a\nresources: ${file(tables.js)}", "tables.js": "require('./more')"}
    path = write(tmp_path, files)
    assert "serverless.yml:2: resources: tables.js is a script" in refusal(names_in, path).usage_message


def test_seed_cache_depends_on_parameters_and_referenced_files(tmp_path):
    source = Source((write(tmp_path, PROJECT),))
    first = seeds.seed_in(source)
    assert seeds.seed_in(source.overridden({"SEED_TEST_NAME": "given"})).tables[0].name == "given"
    assert seeds.seed_in(replace(source)) is first
    (tmp_path / "common.yml").write_text("name: edited")
    assert seeds.seed_in(source).tables[0].name == "edited"


def test_saved_seed_keeps_the_values_of_the_environment_variables_it_used(tmp_path):
    path, folder = write(tmp_path, service("${env:SEED_TEST_NAME}-${sls:stage}")), ClusterFolder(tmp_path)
    seed = read_seed([path], "", {"stage": "live"}, environment={"SEED_TEST_NAME": "own", "SECRET": "unused"})
    remember_seed(folder, Source((path,), "", {"stage": "live"}, seed.variables))
    assert remembered_source(folder).variables == {"SEED_TEST_NAME": "own"}
    assert read_source(remembered_source(folder)).tables[0].name == "own-live"


def uploaded(path: Path, directory: Path) -> Any:
    return seeds.seed_in(seeds.store(uploads_of([path]), directory, takes_paths=False))


@pytest.mark.parametrize("name", ["api", "api/serverless.yml"])
def test_seed_upload_includes_the_files_referenced_by_serverless_yml(tmp_path, monkeypatch, name):
    write(tmp_path, PROJECT)
    monkeypatch.setenv("SEED_TEST_NAME", "of-the-server")
    assert [table.name for table in uploaded(tmp_path / name, tmp_path / "uploads").tables] == ["notes"]


def test_terraform_seed_upload_includes_variable_files_and_local_modules(tmp_path):
    files = {
        "live/main.tf": 'module "m" {\n source = "../tables"\n name = var.name\n}\n',
        "live/variables.tf": 'variable "name" {}\n',
        "live/terraform.tfvars": 'name = "orders"\n',
        "tables/main.tf": """variable "name" {}
resource "aws_dynamodb_table" "t" {
  name = var.name
  billing_mode = "PAY_PER_REQUEST"
  hash_key = "id"
  attribute {
    name = "id"
    type = "S"
  }
}
""",
    }
    assert [table.name for table in uploaded(write(tmp_path, files), tmp_path / "uploads").tables] == ["orders"]


def test_uploaded_seed_cannot_read_server_files_even_when_reloaded_from_disk(tmp_path):
    secret = write(tmp_path, {"secret.txt": "secret"})
    for name in (secret, "../../../secret.txt"):
        path = write(tmp_path / "client", service(f"${{file({name}), 'hidden'}}"))
        source = seeds.store(uploads_of([path]), tmp_path / "uploads", takes_paths=False)
        remember_seed(ClusterFolder(tmp_path), source)
        assert read_source(remembered_source(ClusterFolder(tmp_path))).tables[0].name == "hidden"
        assert read_source(replace(source, upload=None)).tables[0].name == "secret"


def test_pytest_plugin_reports_seed_inputs_missing_from_the_upload(tmp_path, monkeypatch):
    text = service("${env:SEED_TEST_NAME, file(name.txt), 'fallback'}")["serverless.yml"] + "useDotenv: true"
    seed = uploaded(write(tmp_path, {"serverless.yml": text, "name.txt": "unsent"}), tmp_path / "uploads")
    response, reports = seeds.report(seed, tmp_path / "uploads"), SeedReports()
    with warnings.catch_warnings(record=True, action="error") as shown:
        reports.check(response, is_own_seed=True)
        monkeypatch.setenv("SEED_TEST_NAME", "set")
        reports.check(response, is_own_seed=False)
    assert [str(warning.message).partition(" not uploaded")[0] for warning in shown] == [
        "serverless.yml:6: .env files are",
        "serverless.yml:6: the file name.txt was",
    ]
    with pytest.raises(InvalidUsage, match="add SEED_TEST_NAME=VALUE to trizone_seed_parameters"):
        reports.check(response, is_own_seed=True)


def test_serverless_stage_is_resolved_before_choosing_the_dotenv_file(tmp_path):
    text = service("${env:NAME}")["serverless.yml"].replace("name: aws", "stage: '${opt:stage, \"own\"}'")
    files = {"serverless.yml": text + "useDotenv: true", ".env.own": "NAME=own", ".env.dev": "NAME=dev"}
    assert names_in(write(tmp_path, files)) == ["own"]


def test_file_name_alone_does_not_make_a_seed_file_a_serverless_config(tmp_path):
    files = template("serverless", "Metadata: {\"service\": 'file(serverless.json)'}")
    write(tmp_path, files | {"serverless.json": '{"id": "a", "service": "mail"}'})
    assert len(read_seed([tmp_path]).tables[0].records) == 1
    assert names_in(write(tmp_path, {"t.js": files["t.yaml"]})) == ["serverless"]


def test_yaml_aliases_and_regexes_in_a_template_cannot_cause_exponential_work(tmp_path):
    assert strings_in({"a": [["b" * 1_000_000] * 100] * 100}) == {"a", "b" * 1_000_000}
    path = write(tmp_path, template("!Ref P", "Parameters: {P: {Type: String, AllowedPattern: '([a-z]+-?)*'}}"))
    assert "does not match" in refusal(names_in, path, "P=ab_").usage_message
    assert names_in(path, f"P={'a' * 60}_") == ["a" * 60 + "_"]
