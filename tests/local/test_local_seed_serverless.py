"""Seeds give the names and items that the Serverless Framework gives. Version 3's names are from `serverless print`."""

import json

import pytest
from pytest_trizone.uploads import uploads_of
from refusals import refusal

from dynamo.records import record_json
from local.base.errors import CommandError
from local.control import seeds
from local.seed.reading import read_seed
from local.seed.remembered import Source

pytestmark = pytest.mark.unit

V3, V4, DOTENV = "frameworkVersion: ^3.38.0\n", "frameworkVersion: '4'\n", "useDotenv: true\n"
PLUGIN = "plugins: [serverless-dotenv-plugin]\n"
TABLE = "  {}:\n   Type: AWS::Serverless::SimpleTable\n   Properties:\n    TableName: tt-{}\n"


def service(directory, head, name, files=None):
    text = f"service: shop\n{head}\nresources:\n Resources:\n{TABLE.format('T', name)}{TABLE.format('U', 'other')}"
    for path, content in {"serverless.yml": text, **(files or {})}.items():
        (directory / path).parent.mkdir(parents=True, exist_ok=True)
        (directory / path).write_text(content)
    return directory / "serverless.yml"


def check(path, name, warning="", **parameters):
    seed = read_seed([path], "", parameters, environment={})
    assert seed.tables[0].name == f"tt-{name}"
    assert [warning in text for text in seed.warnings] == ([True] if warning else []), seed.warnings
    return seed


@pytest.mark.parametrize(
    ("head", "name", "warning"),
    [
        (V4, "a", ""),
        ("frameworkVersion: '>=4.0.0 <5'", "a", ""),
        (V4 + "useDotenv: false", "none", "is ignored here"),
        (V3, "none", ""),
        (V3 + DOTENV, "none", ""),
        (V3 + "useDotenv: ${strToBool(1)}\nprovider: {stage: live}", "a", ""),
        (V3 + PLUGIN, "none", ""),
        ("frameworkVersion: '2 || 3'\n" + DOTENV, "none", ""),
        ("frameworkVersion: '>=1.4.0 <2.0.0'\n" + PLUGIN, "a", "serverless-dotenv-plugin is not run"),
        ("frameworkVersion: '>=3'", "none", "is ignored here; set frameworkVersion"),
        (DOTENV, "a", "is used here; set frameworkVersion"),
        (DOTENV + "provider: {stage: live}", "a", ""),
        (V4 + "provider: {stage: \"${env:A, 'dev'}\"}", "a", "selects the stage before"),
    ],
)
def test_framework_version_selects_the_dotenv_files(tmp_path, head, name, warning):
    check(service(tmp_path, head, "${env:A, 'none'}", {".env": "A=a", ".env.dev": ""}), name, warning)


def test_default_dotenv_file_overrides_other_env_files_in_serverless_v4(tmp_path):
    files = {".env": "A=a", "more.env": "A=x\nB=b", "shared/.env.dev": "B=x\nC=c"}
    check(service(tmp_path, V4 + "useDotenv: [more.env, shared]", "${env:A}${env:B}${env:C}", files), "abc")


@pytest.mark.parametrize(
    "text", ["A: a", "A=`a`", "export\tA = 'a' # note\r\n", 'A=a\nB="\\"\nA=inside\n"', "A=x\rA=a"]
)
def test_each_form_of_dotenv_assignment_is_parsed(tmp_path, text):
    check(service(tmp_path, V3 + DOTENV, "${env:A, 'none'}", {".env": text}), "a")


@pytest.mark.parametrize(
    ("expression", "name", "warning"),
    [
        ("${self:provider.stage, 'a'}${opt:region, self:provider.region, 'b'}${self:service.name, 'c'}", "abc", ""),
        ("${opt:other, self:provider.stage, 'a'}", "dev", "provider.stage is not set"),
        ("${self:n.0}-${self:n.1}-${self:n.2}-${self:n.3}-${self:n.4}-${self:n.5}", "1.1-10-16-1000-1.0-1.2.3", ""),
        ("${opt:x, 1.0}-${file(a.tfstate):v, 'none'}", "1-1.5", ""),
        ("${param:a, 'none'}", "none", ""),
    ],
)
def test_variables_are_resolved_as_in_serverless_3(tmp_path, expression, name, warning):
    head = V3 + "n: [1.10, 010, 0x10, 1e3, '1.0', 1.2.3]\nstages: {dev: {params: {a: four}}}"
    check(service(tmp_path, head, expression, {"a.tfstate": '{"v": 1.50}'}), name, warning)


@pytest.mark.parametrize(
    ("expression", "cause"),
    [
        ("${env:A}", "in terms of another variable"),
        ("${self:n.0}", "may change its digits"),
        ("${self:n.1}", "2024-01-01T00:00:00.000Z"),
        ("${self:n.length, 'none'}", "JavaScript property 'length'"),
        ("${self:n.2.0, 'none'}", "JavaScript property '0'"),
    ],
)
def test_ambiguous_serverless_variable_is_refused(tmp_path, expression, cause):
    head = V3 + DOTENV + "n: [12345678901234567890, 2024-01-01, text]"
    with pytest.raises(CommandError, match=cause):
        read_seed([service(tmp_path, head, expression, {".env": "B=b\nA=${B}"})], environment={})


SOURCES = """custom:
  dynamodb:
    seed:
      base:
        sources:
          - table: tt-${sls:stage}
            sources:
              - ./data/${sls:stage}.json
      test:
        sources: [{table: tt-dev, rawsources: [data/raw.json]}]
"""
DATA = {"data/dev.json": '[{"id": "a"}, {"id": "b"}]', "data/raw.json": '{"id": {"S": "c"}}'}


def ids_in(seed):
    return ["".join(json.loads(record_json(record))["id"]["S"] for record in table.records) for table in seed.tables]


@pytest.mark.parametrize(
    ("head", "parameters", "ids", "warning"),
    [
        (SOURCES, {}, "abc", ""),
        (SOURCES.replace("dynamodb", "serverless-dynamodb") + "    start: {seed: true}", {}, "abc", ""),
        (SOURCES + "    start: {seed: test}\n    stages: ['${sls:stage}']", {}, "c", ""),
        (SOURCES + "    start: {seed: test}", {"seed": "base"}, "ab", ""),
        (SOURCES, {"seed": ""}, "", ""),
        (SOURCES, {"seed": "base,tests"}, "ab", "no seed category 'tests'; did you mean"),
        (SOURCES + "    stages: [local]", {}, "", "the stage 'dev' is not listed"),
        (SOURCES + "  additionalStacks: {data: {}}", {}, "abc", "any tables in additionalStacks are missing"),
    ],
)
def test_only_the_selected_seed_categories_are_loaded(tmp_path, head, parameters, ids, warning):
    for path in (service(tmp_path, head, "dev", DATA), tmp_path):
        assert ids_in(check(path, "dev", warning, **parameters)) == [ids, ""]


@pytest.mark.parametrize(
    ("old", "new", "warning"),
    [
        ("raw.json", "gone.json", "serverless.yml:11: skipped data/gone.json, because it does not exist"),
        ("raw.json", "raw.js", "a seed never runs code"),
        ("tt-dev", "people", "the service has no table 'people'"),
        ("tt-dev", "'${ssm:name}'", "cannot resolve ${ssm:name}"),
    ],
)
def test_an_item_file_that_cannot_be_loaded_causes_a_warning(tmp_path, old, new, warning):
    assert ids_in(check(service(tmp_path, SOURCES.replace(old, new), "dev", DATA), "dev", warning)) == ["ab", ""]


def test_seed_upload_includes_the_data_files_named_in_serverless_yml(tmp_path):
    path = service(tmp_path, SOURCES + "  key: secret.json", "dev", DATA | {"secret.json": "{}"})
    (upload,) = uploads_of([path])
    assert set(upload["files"]) == {"serverless.yml", *DATA}
    assert ids_in(seeds.seed_in(seeds.store([upload], tmp_path / "uploads", takes_paths=False))) == ["abc", ""]
    assert ids_in(seeds.seed_in(Source((path,)))) == ["abc", ""]
    (tmp_path / "data/dev.json").write_text('[\n{"name": "a"}]')
    with pytest.raises(CommandError, match=r"dev\.json:2: table 'tt-dev': the item has no key attribute"):
        seeds.seed_in(Source((path,)))


def test_unquoted_yaml_mapping_keys_are_parsed_as_numbers(tmp_path):
    head = "a: 012\nm: {012: a, 1.0: b, '02': c}"
    check(service(tmp_path, head, "${self:m.${self:a}, 'x'}${self:m.1, 'x'}${self:m.2, 'x'}"), "abx")


def test_serverless_v1_provider_stage_defaults_to_dev(tmp_path):
    check(service(tmp_path, "frameworkVersion: ^1.50.0", "${self:provider.stage, 'x'}"), "dev")


@pytest.mark.parametrize(
    ("text", "warning"), [("", "it is empty"), ('{"id": "a", "b": {"type": "Buffer", "data": [1]}}', "stored as a map")]
)
def test_seed_warns_about_empty_files_and_nodejs_buffer_values(tmp_path, text, warning):
    check(service(tmp_path, SOURCES, "dev", DATA | {"data/dev.json": text}), "dev", warning)


def test_duplicate_item_error_suggests_selecting_a_single_seed_category(tmp_path):
    files = DATA | {"data/raw.json": '{"Items": [{"id": {"S": "a"}, "b": {"S": "b"}}], "Count": 1}'}
    with pytest.raises(CommandError, match="duplicate key") as caught:
        read_seed([service(tmp_path, SOURCES, "dev", files)], environment={})
    assert "seed=NAME" in caught.value.hint


def test_oversized_dotenv_file_is_refused_instead_of_being_cut_short(tmp_path):
    path = service(tmp_path, V3 + DOTENV, "${env:A, 'none'}", {".env": "#" * (1 << 20) + "\nA=a"})
    assert "a file of variables can have at most 1 MiB" in refusal(check, path, "a").usage_message
