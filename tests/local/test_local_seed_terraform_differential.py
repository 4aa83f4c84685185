"""A seed's expressions have the values that OpenTofu gives them, or are refused.

Set TRIZONE_TOFU_SEEDS=50 to compare more than one batch. No provider is used.
"""

import json
import os
import re
import subprocess
from base64 import b64decode
from contextlib import suppress
from pathlib import Path

import pytest
from terraform_expressions import ANY_KIND, FORMS, Generator

from local.seed.inputs import Inputs
from local.seed.terraform.directories import Directory
from local.seed.terraform.expressions import Steps
from local.seed.terraform.functions import FUNCTIONS
from local.seed.terraform.modules import Module, Root
from local.seed.terraform.syntax import Invalid, Unknown

pytestmark = pytest.mark.integration

EXPRESSION_COUNT = 1500
VARIABLE_COUNT = 60
ERROR = "error"


def our_results(path: Path, expressions: list[str]) -> dict[str, str]:
    """Return the JSON text or ERROR for each expression that is not refused."""
    inputs = Inputs("us-east-1", {}, {})
    directory = Directory(path, inputs)
    module, results = Module(Root(directory, [], inputs, Steps(), []), directory), {}
    for expression in expressions:
        with suppress(Unknown):
            try:
                results[expression] = module.parsed(f"jsonencode([{expression}])", "generated")
            except Invalid:
                results[expression] = ERROR
    return results


def tofu_results(tofu: Path, path: Path, expressions: list[str]) -> dict[str, str]:
    # The outer `try` catches OpenTofu's own panics.
    lines = "".join(f'try(try(jsonencode([{expression}])), "{ERROR}"),\n' for expression in expressions)
    (path / "results.tf").write_text(f"locals {{\nresults = [\n{lines}]\n}}\n")
    process = subprocess.run(
        [tofu, "console", "-no-color"],
        input="base64encode(jsonencode([for result in local.results : nonsensitive(result)]))",
        cwd=path,
        env={"HOME": str(path), "TF_CLI_CONFIG_FILE": os.devnull},
        capture_output=True,
        text=True,
        check=False,
    )
    assert (process.returncode, process.stderr) == (0, ""), process.stderr
    return dict(zip(expressions, json.loads(b64decode(process.stdout.split()[-1])), strict=True))


def differences(path: Path, ours: dict[str, str], theirs: dict[str, str]) -> dict[str, tuple[str, str]]:
    """A seed may miss an error in a part that it does not need, as in `true || []`, unless `can` would show it."""
    return {
        expression: (result, theirs[expression])
        for expression, result in ours.items()
        if result != theirs[expression] and (theirs[expression] != ERROR or our_results(path, [f"can({expression})"]))
    }


def generate(seed: int, path: Path) -> list[str]:
    """Write the variables that a seed accepts into the directory, and return expressions that use them."""
    generator, kinds, blocks = Generator(seed), {}, {}
    for at in range(VARIABLE_COUNT):
        kinds[f"var.v{at}"], constraint, constants = generator.variable(depth=at % 4)
        blocks[f"var.v{at}"] = f'variable "v{at}" {{\ntype = {constraint}\ndefault = {constants[0]}\n}}\n'
    (path / "variables.tf").write_text("".join(blocks.values()))
    accepted = list(our_results(path, list(blocks)))
    (path / "variables.tf").write_text("".join(blocks[name] for name in accepted))
    for name in accepted:
        generator.references[kinds[name]].append(name)
    return list(dict.fromkeys(accepted + [generator.expression(depth=1 + at % 3) for at in range(EXPRESSION_COUNT)]))


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(int(os.environ.get("TRIZONE_TOFU_SEEDS", "1"))))
def test_random_expressions_agree_with_opentofu_or_are_refused(program, tmp_path: Path, seed: int) -> None:
    tofu, expressions = program("tofu"), generate(seed, tmp_path)
    ours = our_results(tmp_path, expressions)
    theirs = tofu_results(tofu, tmp_path, list(ours))
    assert differences(tmp_path, ours, theirs) == {}
    assert len(ours) > 0.75 * len(expressions)
    assert list(ours.values()).count(ERROR) < len(ours) / 2


def test_random_expression_generator_covers_every_supported_function() -> None:
    assert FUNCTIONS.keys() <= set(re.findall(r"(\w+)\(", " ".join([ANY_KIND, *FORMS.values()])))
