"""The generated pages are up to date and complete."""

import re

import pytest
from in_process_cli import leaves, tree

from dynamo.partiql.expressions import NESTING_EXPRESSIONS_MAX
from scripts import generate_api_support, generate_cli, generate_faults, generate_settings
from services.exports.api import PREFIX_BYTES_MAX
from services.exports.export_filter import FILTER_BYTES_MAX
from services.imports.api import REQUEST_BYTES_MAX
from services.imports.bulk_api import OUTPUT_PREFIX_BYTES_MAX

pytestmark = pytest.mark.unit

# scripts/cli_notes.md describes these options. docs/reference/json.md lists the commands that have `--json`.
DESCRIBED_IN_NOTES = {"--data", "--json", "--one-way"}


def section_of(page: str, heading: str) -> str | None:
    found = re.search(rf"^#+ {heading}$(.*?)(?=^#|\Z)", page, re.MULTILINE | re.DOTALL)
    return found[1] if found else None


def test_api_support_page_is_up_to_date() -> None:
    committed = generate_api_support.PAGE.read_text(encoding="utf-8")
    assert committed == generate_api_support.page(), "run `make api-support`"


def test_api_support_page_lists_no_setting_as_accepted_but_ignored() -> None:
    merely_stored = re.compile(r"only stored|stored and (returned|shown|described)")
    assert [line for line in generate_api_support.page().splitlines() if merely_stored.search(line)] == []


@pytest.mark.parametrize(
    ("operation", "texts"),
    [
        ("ImportTable", [f"{REQUEST_BYTES_MAX // 1024} KiB"]),
        ("CreateTable", ["`GlobalTableSourceArn`"]),
        ("ExportTableToPointInTime", [f"{PREFIX_BYTES_MAX} bytes", f"{FILTER_BYTES_MAX // 1024} KiB"]),
        ("StartBulkPutItems", [f"{OUTPUT_PREFIX_BYTES_MAX} bytes"]),
        ("ExecuteStatement", [f"{NESTING_EXPRESSIONS_MAX} levels"]),
    ],
)
def test_api_support_page_lists_the_limits_of_partly_supported_operations(operation: str, texts: list[str]) -> None:
    row = next(line for line in generate_api_support.page().splitlines() if re.match(rf"\| {operation}\b", line))
    assert [text for text in texts if text not in row] == []


def test_settings_reference_is_up_to_date() -> None:
    assert generate_settings.PAGE.read_text(encoding="utf-8") == generate_settings.page(), "run `make settings`"


def test_cli_reference_is_up_to_date() -> None:
    assert generate_cli.PAGE.read_text(encoding="utf-8") == generate_cli.page(), "run `make cli-reference`"


def test_fault_reference_is_current() -> None:
    assert generate_faults.PAGE.read_text(encoding="utf-8") == generate_faults.page(), "run `make fault-reference`"


def test_cli_or_fault_reference_has_every_command_and_option() -> None:
    commands, faults = generate_cli.page(), generate_faults.page()
    without_data = " ".join(commands.partition("All commands accept it, except")[2].partition(".")[0].split())
    for leaf in leaves(tree()):
        options = {name for parameter in leaf.command.params for name in parameter.opts if name.startswith("-")}
        assert (f"`{leaf.path}`" in without_data) == ("--data" not in options), leaf.path
        options -= DESCRIBED_IN_NOTES
        section = section_of(commands, f"`trizone {leaf.path}`")
        if section is None:
            section = section_of(faults, leaf.path.removeprefix("fault "))
            options = {name.removeprefix("--").replace("-", "_") for name in options}
        assert section, leaf.path
        assert [name for name in options if not re.search(rf"`{name}\b", section)] == [], leaf.path


def test_every_option_is_described_in_the_cli_or_fault_reference() -> None:
    text = " ".join((generate_cli.page() + generate_faults.page()).split())
    options = [option for leaf in leaves(tree()) for option in leaf.command.params if option.opts[0].startswith("-")]
    missing = {option.opts[0] for option in options if option.help.removesuffix(" Can be repeated.") not in text}
    assert missing <= DESCRIBED_IN_NOTES
