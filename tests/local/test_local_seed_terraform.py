"""Terraform modules as seeds: the tables that they define, and the errors for unsupported configurations."""

import json
from pathlib import Path
from typing import Any

import pytest
from refusals import Refusal, refusal

from dynamo.records import record_json
from local.base.errors import CommandError
from local.seed.model import Replicas, Seed
from local.seed.reading import read_seed
from local.seed.terraform.expressions import Evaluator, Steps
from local.seed.terraform.syntax import Unknown, parse
from local.seed.terraform.values import Lazy, encoded

pytestmark = pytest.mark.unit

KEY = 'hash_key = "id"\nattribute {\nname = "id"\ntype = "S"\n}'


def table(name: str = '"orders"', more: str = "", label: str = "this") -> str:
    """A table whose name is on line 2, with `more` from line 3."""
    return (
        f'resource "aws_dynamodb_table" "{label}" {{\nname = {name}\n{more}\n'
        f'billing_mode = "PAY_PER_REQUEST"\n{KEY}\n}}\n'
    )


def seed_of(directory: Path, files: dict[str, str], *paths: str, upload: Path | None = None, **parameters: str) -> Seed:
    for name, content in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(content)
    return read_seed([directory / path for path in paths or ["."]], "eu-west-1", parameters, upload=upload)


def names_of(directory: Path, files: dict[str, str], *paths: str, **parameters: Any) -> list[str]:
    return [seeded.name for seeded in seed_of(directory, files, *paths, **parameters).tables]


def message_and_hint(failure: Refusal, directory: Path) -> str:
    """The text of a usage error, with paths relative to the directory."""
    return f"{failure.usage_message} | {failure.error.hint}".replace(f"{directory}/", "")


def value_of(expression: str, steps_max: int = 1000) -> Any:
    evaluator = Evaluator(Lazy(lambda name, _: name), str, Steps(steps_max))
    return json.loads(encoded(evaluator.value(parse(f"x = {expression}", "x.tf").arguments["x"], {})))


# The results are those of `terraform console`.
EXPRESSIONS = {
    '" a ${1}  #${"b"} $${c} "': " a 1  #b ${c} ",
    r'"\"\\n\u00e9\U0001F600\n"': '"\\né😀\n',
    '"a  ${~ "b" ~}  c"': "abc",
    '"${[1]}"': [1],
    '[1e3, "1e3", "${2e-1}-3e4"]': [1000, "1e3", "0.2-3e4"],
    "<<-END\n    a ${1}\n      b\\n\n  END": "a 1\n  b\\n\n",
    "true ? 1 : true ? 2 : 3": 1,
    "(true ? false : true) ? 1 : 2": 2,
    '10 - 2 - -7 % 3 * "2" + 1 / 4': 10.25,
    '[1 == "1", true == 1, 1 == 1.0, [null] != null, !true || 1 < 2 && false]': [False, False, True, True, False],
    '[for k, v in { b = 1, a = 2, c = 3 } : "${k}${v}" if v < 3]': ["a2", "b1"],
    '{ for at, v in ["a", "b", "a"] : v => at... }': {"a": [0, 2], "b": [1]},
    '[for k, v in toset(["b", "a", "b"]) : k]': ["a", "b"],
    "[{ a = [1, 2] }, { a = [3, 4] }][*].a[0]": [1, 3],
    "[{ a = [1, 2] }, { a = [3, 4] }].*.a[0]": [1, 2],
    'merge([{ a-b = 1 }, null, { ("c") : 2 }]...)': {"a-b": 1, "c": 2},
    "[try([{ a = 1 }.b], [1][3], null, 1), can(0), can({}.a)]": [None, True, False],
    'format("%s-%03d-%v-%-3s%%", "a", 7, true, 1.50)': "a-007-true-1.5%",
    '[lookup({ a = 1 }, "b", 2), coalesce("", null, "a"), element([1, 2], 3), one([])]': [2, "a", 2, None],
    'join("-", compact(flatten([["a", [""]], null, range(3, 1)])))': "a-3-2",
    '[replace("a_b.c", "/[^a-z.]/", ""), replace("a.b", ".", "-"), substr("hello", -3, 2)]': ["ab.c", "a-b", "ll"],
    "[setintersection([3, 1, 2], [2, 3]), setsubtract([3, 1], [3])]": [[2, 3], [1]],
    'jsonencode({ b = "<", a = jsondecode("[1.0]") })': '{"a":[1],"b":"\\u003c"}',
    "[tolist([]) == [], tomap({}) == {}, toset([1]) == tolist([1]), keys({}) == []]": [False, False, False, True],
    '[true ? 1 : "a", coalesce(tostring(null), 1), toset([10, 9, "a"])]': ["1", "1", ["10", "9", "a"]],
    'true ? ["b", "a", "b"] : toset(["c"])': ["a", "b"],
    "[floor(1 / 3 * 3), (true ? 1 : abs(1)) + 1]": [1, 2],
    'replace("ab", "/b*/", "-")': "-a-",
    '[true ? ["b", "a"] : [for x in null : x], true ? ["b", "a"] : [{}.a]]': [["b", "a"], ["b", "a"]],
    '[try(true ? "a" : "a-${null}", "b"), true ? false : abs(1) > 0]': ["a", False],
    "[can(tonumber(null) || true), tobool(null) || true]": [False, True],
    '[upper("București"), lower("Việt"), length("5 €")]': ["BUCUREȘTI", "việt", 3],
}


def test_expressions_have_the_values_that_terraform_gives_them() -> None:
    for expression, value in EXPRESSIONS.items():
        assert json.dumps(value_of(expression)) == json.dumps(value), expression


def test_overly_complex_expression_is_refused() -> None:
    doubled = doubled_type = "[1]"
    for _ in range(12):
        doubled = f"[for x in [{doubled}] : [x, x]]"
        doubled_type = f"[for x in {doubled_type} : true ? null : [x, x]]"
    for expression in (doubled, doubled_type, "[for a in range(99) : [for b in range(99) : b if false]]"):
        with pytest.raises(CommandError, match=r"x\.tf:1: the configuration is too complex"):
            value_of(expression)
    with pytest.raises(CommandError, match="simple regular expressions"):
        value_of('replace("aaaa", "/(a+)+b/", "")')
    with pytest.raises(CommandError, match="nested too deeply"):
        value_of("(" * 600 + "1" + ")" * 600)


ORDERS = """
provider "aws" {
  default_tags { tags = { team = "shop", stage = "none" } }
}
variable "indexes" {
  type    = map(object({ keys = set(string), reads = optional(number, 3) }))
  default = { by-day = { keys = ["shop", "day", "day"] } }
}
resource "aws_dynamodb_table" "orders" {
  name             = "orders"
  hash_key         = "id"
  range_key        = "day"
  read_capacity    = 5
  write_capacity   = "6"
  stream_enabled   = true
  stream_view_type = "KEYS_ONLY"
  dynamic "attribute" {
    for_each = { id = "S", day = "N", shop = "B" }
    iterator = one
    content {
      name = one.key
      type = one.value
    }
  }
  local_secondary_index {
    name               = "by-shop"
    range_key          = "shop"
    projection_type    = "INCLUDE"
    non_key_attributes = ["total"]
  }
  dynamic "global_secondary_index" {
    for_each = var.indexes
    content {
      name            = global_secondary_index.key
      projection_type = "ALL"
      read_capacity   = global_secondary_index.value.reads
      write_capacity  = 4
      dynamic "key_schema" {
        for_each = global_secondary_index.value.keys
        content {
          attribute_name = key_schema.key
          key_type       = "HASH"
        }
      }
    }
  }
  ttl {
    enabled        = true
    attribute_name = "expires"
  }
  server_side_encryption {
    enabled     = true
    kms_key_arn = aws_kms_key.missing.arn
  }
  point_in_time_recovery { enabled = var.missing }
  replica { region_name = "us-west-2" }
  lifecycle { ignore_changes = [read_capacity] }
  tags = merge({ stage = "dev", built = timestamp() }, { key = aws_kms_key.missing.id })
}
"""


def test_table_resource_yields_the_same_create_table_request_as_the_aws_provider(tmp_path: Path) -> None:
    def keys(**kinds: str) -> list[dict[str, str]]:
        return [{"AttributeName": name, "KeyType": kind} for name, kind in kinds.items()]

    (orders,) = seed_of(tmp_path, {"main.tf": "\ufeff" + ORDERS.replace("\n", "\r\n")}).tables
    assert orders.request == {
        "TableName": "orders",
        "BillingMode": "PROVISIONED",
        "AttributeDefinitions": [
            {"AttributeName": name, "AttributeType": kind} for name, kind in (("day", "N"), ("id", "S"), ("shop", "B"))
        ],
        "KeySchema": keys(id="HASH", day="RANGE"),
        "ProvisionedThroughput": {"ReadCapacityUnits": 5, "WriteCapacityUnits": 6},
        "LocalSecondaryIndexes": [
            {
                "IndexName": "by-shop",
                "KeySchema": keys(id="HASH", shop="RANGE"),
                "Projection": {"ProjectionType": "INCLUDE", "NonKeyAttributes": ["total"]},
            }
        ],
        "GlobalSecondaryIndexes": [
            {
                "IndexName": "by-day",
                "KeySchema": keys(day="HASH", shop="HASH"),
                "Projection": {"ProjectionType": "ALL"},
                "ProvisionedThroughput": {"ReadCapacityUnits": 3, "WriteCapacityUnits": 4},
            }
        ],
        "StreamSpecification": {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"},
        "SSESpecification": {"Enabled": True},
        "Tags": [{"Key": "stage", "Value": "dev"}, {"Key": "team", "Value": "shop"}],
    }
    assert (orders.ttl_attribute, orders.replicas) == ("expires", Replicas(("eu-west-1", "us-west-2")))
    assert orders.origin == f"{tmp_path}/main.tf:9"


def test_variables_are_resolved_with_the_same_precedence_as_in_terraform(tmp_path: Path) -> None:
    files = {
        "tables.tf": table('join("-", [var.a, var.b, var.c, var.d, var.e[0], local.f])'),
        "variables.tf": "".join(f'variable "{name}" {{ default = "default" }}\n' for name in "abcd")
        + 'variable "e" { type = list(string) }\nvariable "unused" {}\nlocals { f = "base" }',
        "override.tf": '# Old line ends\rlocals { f = "override" }',
        "terraform.tfvars": 'b = "file"\nc = "file"',
        ".a.auto.tfvars.json": '{"c": "auto", "d": "auto"}',
        "prod.tfvars": 'd = "named"\ne = ["named"]',
        "other.tf": table('"not-named"', label="other"),
    }
    names = names_of(tmp_path, files, "tables.tf", "prod.tfvars", e='["given"]', unused="1")
    assert names == ["default-file-auto-named-given-override"]
    assert names_of(tmp_path, {}, e="[1]") == ["not-named", "default-file-auto-auto-1-override"]
    assert "takes the parameter 'unusde'" in refusal(seed_of, tmp_path, {}, e="[1]", unusde="1").usage_message


def test_table_names_are_resolved_from_terraform_loops_and_references(tmp_path: Path) -> None:
    main = (
        'data "aws_region" "this" {}\ndata "aws_caller_identity" "this" {}\nresource "random_id" "this" {}\n'
        + table('"t-${count.index}"', "count = 2\nread_capacity = 5", "counted")
        + table("var.missing", "count = 0", "absent")
        + table('"${aws_dynamodb_table.counted[1].id}-${each.key}"', 'for_each = toset(["b", "a"])', "each")
        + table('"${data.aws_region.this.name}.${data.aws_caller_identity.this.account_id}"')
        + table('"${terraform.workspace}-${random_id.this.hex}"', label="random")
    )
    seed = seed_of(tmp_path, {"main.tf": main}, **{"random_id.this.hex": "0f"})
    assert [seeded.name for seeded in seed.tables] == [
        "t-0",
        "t-1",
        "t-1-a",
        "t-1-b",
        "eu-west-1.000000000000",
        "default-0f",
    ]
    assert seed.region == "eu-west-1"
    assert "ProvisionedThroughput" not in seed.tables[0].request


DISABLED = "lifecycle { enabled = false }"
LIFECYCLES = {
    "main.tf": table('try(aws_dynamodb_table.off.name, module.off.name, "fallback")', "lifecycle { enabled = true }")
    + table('"off"', DISABLED, "off")
    + f'module "off" {{\nsource = "./off"\n{DISABLED}\n}}\n'
    + 'resource "aws_dynamodb_table_item" "off" {\ntable_name = "fallback"\nhash_key = "id"\n'
    + f'item = jsonencode({{ id = {{ S = "a" }} }})\n{DISABLED}\n}}',
    "override.tf": 'resource "aws_dynamodb_table" "off" {\nlifecycle { prevent_destroy = true }\n}',
    "off/main.tf": table() + 'output "name" { value = "orders" }',
}


def test_disabled_terraform_resources_and_modules_create_no_tables_or_items(tmp_path: Path) -> None:
    assert [(seeded.name, len(seeded.records)) for seeded in seed_of(tmp_path, LIFECYCLES).tables] == [("fallback", 0)]


def test_path_cwd_evaluates_to_the_root_module_directory(tmp_path: Path) -> None:
    files = {"staging/main.tf": table('element(split("/", path.cwd), -1)')}
    assert names_of(tmp_path, files, "staging") == ["staging"]
    assert "path.cwd is unknown" in refusal(seed_of, tmp_path, {}, "staging", upload=tmp_path).usage_message


def test_workspace_comes_from_the_parameter_environment_or_state_file(tmp_path: Path) -> None:
    files = {"main.tf": table('"${terraform.workspace}-${tofu.workspace}"'), ".terraform/environment": "dev\n"}
    assert names_of(tmp_path, files) == ["dev-dev"]
    assert read_seed([tmp_path], environment={"TF_WORKSPACE": "ci"}).tables[0].name == "ci-ci"
    assert names_of(tmp_path, {}, **{"terraform.workspace": "qa"}) == ["qa-qa"]


@pytest.mark.parametrize(
    ("tags", "ending"), [("{ a = uuid(), b = null }", "the tag 'a' was skipped"), ("var.a", "the tags were skipped")]
)
def test_tags_that_cannot_be_evaluated_are_skipped_with_a_warning(tmp_path: Path, tags: str, ending: str) -> None:
    (warning,) = seed_of(tmp_path, {"main.tf": table(more=f"tags = {tags}")}).warnings
    assert warning.endswith(ending)


def test_errors_unrelated_to_tables_do_not_fail_a_terraform_seed(tmp_path: Path) -> None:
    files = {
        "main.tf": table("local.settings.name")
        + 'locals {\nsettings = { name = "orders", queue = aws_sqs_queue.q.arn }\nloop = local.loop\n}\n'
        + 'resource "aws_sqs_queue" "q" { count = var.missing }\n'
        + 'module "network" {\nsource = "./network"\ncount = var.missing\n}\n'
        + 'module "remote" { source = "acme/dynamodb-alarms/aws" }',
        "network/main.tf": 'resource "aws_vpc" "this" {}',
        "broken.tf": "resource {{{",
        "terraform.tfvars": "}",
        "chart/values.yaml": "service: {port: 80}",
        "policy.json": '{"Version": "2012-10-17"}',
        "ci/build.yml": "a: [",
        "unused/main.tf": table("var.missing"),
        "orders.json": '{"id": "a"}',
        "more.yaml": "{TableName: more, KeySchema: [{AttributeName: a, KeyType: HASH}], BillingMode: PAY_PER_REQUEST,"
        " AttributeDefinitions: [{AttributeName: a, AttributeType: S}]}",
    }
    seed = seed_of(tmp_path, files)
    assert [(seeded.name, len(seeded.records)) for seeded in seed.tables] == [("more", 0), ("orders", 1)]
    warnings = "\n".join(seed.warnings)
    for skipped in (
        "broken.tf:1",
        "tfvars:1",
        "acme/dynamodb-alarms/aws",
        "unused: skipped",
        "policy.json",
        "build.yml",
    ):
        assert skipped in warnings


TEMPLATE = "Resources: {orders: {Type: 'AWS::Serverless::SimpleTable'}}"


@pytest.mark.parametrize(
    ("main", "warnings"), [(table(), 1), (table("var.missing"), 1), ('resource "aws_vpc" "a" {}', 0), ("{{{", 0)]
)
def test_terraform_files_are_skipped_when_the_seed_also_has_a_cloudformation_template(
    tmp_path: Path, main: str, warnings: int
):
    for number, (name, *paths) in enumerate([("seed/t.yaml", "seed"), ("t.yaml", "seed", "t.yaml")]):
        files = {name: TEMPLATE, "seed/main.tf": main, "seed/old.tf.gz": "", "seed/any.json": '{"id": "a"}'}
        seed = seed_of(tmp_path / str(number), files, *paths)
        assert [(seeded.name, len(seeded.records)) for seeded in seed.tables] == [("orders", 1)]
        assert ["main.tf: skipped" in warning for warning in seed.warnings] == [True] * warnings


def test_explicit_terraform_path_can_be_combined_with_a_cloudformation_template(tmp_path: Path) -> None:
    files = {"t.yaml": TEMPLATE, "infra/main.tf": table('"more"')}
    assert names_of(tmp_path, files, "infra", "t.yaml") == ["orders", "more"]
    assert names_of(tmp_path, {}, ".", "infra/main.tf") == ["orders", "more"]


def test_tf_var_environment_variables_override_defaults_but_not_tfvars(tmp_path: Path) -> None:
    main = table('"${var.a[0]}-${var.b}-${var.c}"') + 'variable "a" { type = list(string) }\nvariable "b" {}\n'
    seed_of(tmp_path, {"main.tf": main + 'variable "c" { default = "c" }', "terraform.tfvars": 'b = "file"'}, a="[1]")
    seed = read_seed([tmp_path], environment={"TF_VAR_a": '["set"]', "TF_VAR_b": "unused"})
    assert seed.tables[0].name == "set-file-c"
    assert (seed.variables, seed.unset_variables) == ({"TF_VAR_a": '["set"]'}, ("TF_VAR_c",))


@pytest.mark.parametrize("kind", ["aws_dynamodb_table_replica", "aws_dynamodb_vector_index"])
def test_unsupported_dynamodb_resource_is_skipped_with_a_warning(tmp_path: Path, kind: str) -> None:
    (warning,) = seed_of(tmp_path, {"main.tf": f'resource "{kind}" "a" {{}}\n' + table()}).warnings
    assert f"main.tf:1: {kind}.a was skipped" in warning


def test_terraform_file_extension_must_be_lower_case(tmp_path: Path) -> None:
    assert "must end in .tf, in lower case" in refusal(seed_of, tmp_path, {"main.TF": table()}, "main.TF").usage_message


def test_syntax_error_in_override_tf_fails_the_seed(tmp_path: Path) -> None:
    files = {"main.tf": table(), "override.tf": table("= 1")}
    message = refusal(seed_of, tmp_path, files, "main.tf").usage_message
    assert message.startswith(f"{tmp_path}/override.tf:2: invalid Terraform syntax")


def test_child_modules_are_evaluated_with_their_input_variables(tmp_path: Path) -> None:
    files = {
        "live/main.tf": 'module "t" {\nsource = "../modules/table"\nfor_each = { a = 1 }\nname = "t-${each.key}"\n'
        + "key = aws_kms_key.missing.arn\nsuffix = null\n}\n"
        + 'module "far" {\nsource = "acme/table/aws"\nname = "${module.t["a"].name}-far"\n}',
        "modules/table/main.tf": table('"${var.name}${var.suffix}"')
        + 'variable "name" {}\nvariable "key" {}\nvariable "suffix" {\ndefault = "-x"\nnullable = false\n}\n'
        + 'output "name" { value = aws_dynamodb_table.this.name }',
        "live/.terraform/modules/modules.json": '{"Modules": [{"Key": "far", "Dir": ".terraform/modules/far"}]}',
        "live/.terraform/modules/far/main.tf": table("var.name") + 'variable "name" {}',
    }
    assert names_of(tmp_path, files) == names_of(tmp_path, {}, "live/main.tf") == ["t-a-x", "t-a-x-far"]
    seed = seed_of(tmp_path, {}, "live")
    assert tmp_path / "modules/table/main.tf" in seed.references
    message = refusal(seed_of, tmp_path, {}, "live", upload=tmp_path / "live").usage_message
    assert message.startswith(f"{tmp_path}/live/main.tf:10: cannot evaluate module.t")


def test_community_dynamodb_table_module_works_without_terraform_init(tmp_path: Path) -> None:
    main = """
    module "orders" {
      source             = "terraform-aws-modules/dynamodb-table/aws"
      name               = "orders"
      hash_key           = "id"
      attributes         = [{ name = "id", type = "N" }]
      ttl_enabled        = true
      ttl_attribute_name = "expires"
      resource_policy    = data.missing.this.json
    }
    module "absent" {
      source       = "terraform-aws-modules/dynamodb-table/aws"
      create_table = false
    }
    resource "aws_dynamodb_table_item" "first" {
      for_each   = jsondecode(file("${path.module}/data.json"))
      table_name = module.orders.dynamodb_table_id
      item       = templatefile("item.tftpl", { id = each.value })
    }
    resource "aws_dynamodb_table_item" "later" {
      table_name = "orders"
      item       = jsonencode({ id = { N = timestamp() } })
    }
    """
    digits = "1234567890" * 3 + "1"
    files = {"main.tf": main, "data.json": f'{{"a": {digits}}}', "item.tftpl": '{"id": {"N": "${id}"}}\n'}
    seed = seed_of(tmp_path, files)
    (orders,) = seed.tables
    assert (orders.request["BillingMode"], orders.ttl_attribute) == ("PAY_PER_REQUEST", "expires")
    assert orders.request["Tags"] == [{"Key": "Name", "Value": "orders"}]
    assert [json.loads(record_json(record)) for record in orders.records] == [{"id": {"N": digits}}]
    policy, warning = seed.warnings
    assert "resource_policy was skipped" in policy
    assert warning.endswith("timestamp is not supported in a seed; aws_dynamodb_table_item.later was skipped")


REFUSALS = {
    "override.tf:1: overriding a module's lifecycle": LIFECYCLES | {"override.tf": f'module "off" {{\n{DISABLED}\n}}'},
    "override.tf:1: in a seed, an override of a variable's type": {
        "main.tf": table("var.a") + 'variable "a" {\ntype = number\ndefault = "0100"\n}',
        "override.tf": 'variable "a" { type = string }',
    },
    "module.a.id: the module 'cloudposse/label/null' is not installed | run `terraform init`, or pass": {
        "main.tf": table("module.a.id") + 'module "a" { source = "cloudposse/label/null" }'
    },
    "[:alnum:] in a regular expression": {"main.tf": table('replace("a_b.c", "/[^[:alnum:]]/", "-")')},
    "main.tf:2: the function regex is not": {"main.tf": table('can([regex("a", "b")]) ? "yes" : "not"')},
    "main.tf:2: the function basename is not": {"main.tf": table('(true ? 1 : basename("a")) == 1 ? "yes" : "not"')},
    "main.tf:3: for_each: expected a map or a set of strings": {"main.tf": table(more='for_each = ["a"]')},
    "main.tf:4: enabled: it cannot be combined": {"main.tf": table(more=f"count = 1\n{DISABLED}")},
    "more.tofu:1: a seed cannot read .tofu files": {"main.tf": table(), "more.tofu": table('"more"', label="more")},
    "v.tofu:1: a seed cannot read .tofu files": {
        "main.tf": table("local.name"),
        "v.tf": 'locals { name = "terraform" }',
        "v.tofu": 'locals { name = "tofu" }',
    },
    "v.tf:2: the variable 'stage' has no value | pass --seed-parameter stage=VALUE": {
        "main.tf": table('try("a-${var.stage}", "guess")'),
        "v.tf": '\nvariable "stage" {}',
    },
    "main.tf:2: cannot evaluate random_id.a.hex without running Terraform | pass --seed-parameter random_id.a.hex=": {
        "main.tf": table("random_id.a.hex") + 'resource "random_id" "a" {}'
    },
    "v.tf:2: invalid Terraform syntax": {"main.tf": table("var.stage"), "v.tf": 'variable "stage" {\ndefault = = 1\n}'},
    "terraform.tfvars:1: invalid Terraform syntax": {
        "main.tf": table("var.stage") + 'variable "stage" { default = "dev" }',
        "terraform.tfvars": 'stage = "prod',
    },
    "main.tf:3: invalid Terraform syntax": {"main.tf": table(more="ttl = = 1")},
    "main.tf:3: name is already set on line 2": {"main.tf": table(more='name = "again"')},
    "main.tf:13: local.a refers to itself": {"main.tf": table("local.a") + "locals {\na = local.b\nb = local.a\n}"},
    "main.tf:2: lower([]): expected a string, got a list": {"main.tf": table("lower([])")},
    "main.tf:2: the function uuid is not supported": {"main.tf": table("uuid()")},
    "is outside the directories": {"main.tf": table('file("../name")'), "../name": "orders"},
    "main.tf:3: aws_dynamodb_table.this.rang_key: unknown property": {"main.tf": table(more='rang_key = "a"')},
    "main.tf:3: aws_dynamodb_table.this.import_table: a seed cannot": {"main.tf": table(more="import_table {}")},
    "main.tf:1: aws_dynamodb_table.this: table 'orders': ": {"main.tf": table(more='range_key = "undefined"')},
    "read_capacity and write_capacity are required": {"main.tf": table().replace('"PAY_PER_REQUEST"', "null")},
    "main.tf:1: the module 'cloudposse/dynamodb/aws' is not installed": {
        "main.tf": 'module "a" { source = "cloudposse/dynamodb/aws" }'
    },
    "main.tf:3: the variable 'n' is not declared": {
        "main.tf": 'module "a" {\nsource = "./a"\ncount = var.n\n}',
        "a/main.tf": table(),
    },
    "main.tf:1: modules can be nested at most 20 deep": {"main.tf": 'module "a" { source = "./" }'},
    "main.tf.json:1: Terraform's JSON syntax": {"main.tf.json": '{"resource": {"aws_dynamodb_table": {}}}'},
    "defines no table; main.tf:1: the module 'acme/x/aws' is not installed": {
        "main.tf": 'module "a" { source = "acme/x/aws" }'
    },
}


@pytest.mark.parametrize("message", REFUSALS)
def test_terraform_error_names_the_file_line_and_cause(tmp_path: Path, message: str) -> None:
    module = tmp_path / "module"
    assert message in message_and_hint(refusal(seed_of, module, REFUSALS[message]), module)


@pytest.mark.parametrize("text", ["", "[]", '{"unused": '])
@pytest.mark.parametrize("name", ["prod.tfvars.json", "terraform.tfvars.json"])
def test_a_json_variable_file_must_hold_an_object(tmp_path, name, text):
    paths = ["main.tf", name] if name.startswith("prod") else []
    assert (
        f"{name}:1: expected a JSON object"
        in refusal(seed_of, tmp_path, {"main.tf": table(), name: text}, *paths).usage_message
    )


@pytest.mark.parametrize(("kind", "name"), [("list", "b-a"), ("set", "a-b")])
def test_result_type_of_a_terraform_conditional_depends_on_both_branches(tmp_path, kind, name):
    text = table('join("-", true ? ["b", "a"] : var.a)') + f'variable "a" {{ type = {kind}(string) }}'
    assert names_of(tmp_path, {"main.tf": text}) == [name]


def test_a_constant_conditional_in_a_loop_is_evaluated_once():
    assert value_of("[for at in range(50) : (true ? range(50) : [])[at]]") == list(range(50))


@pytest.mark.parametrize(
    "expression",
    ["[for v in [] : v if [for v in 1 : v]]", 'merge(null, toset(["a"]))', 'setsubtract([tonumber(null)], ["a"])'],
)
def test_terraform_can_function_does_not_guess_on_unsupported_expressions(expression):
    with pytest.raises(Unknown):
        value_of(f"can({expression})")
