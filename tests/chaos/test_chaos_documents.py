"""The documentation of chaos runs matches the code: scenario names, faults, victims and examples."""

import re
from pathlib import Path

import pytest

from chaos import scenario_loader, victims
from chaos.faults.registry import FAULTS
from chaos.scenario import Scenario
from scripts import generate_chaos_page

pytestmark = pytest.mark.unit

ROOT = Path(__file__).parents[2]
DOCUMENTS = [ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md")), *sorted(ROOT.glob("*/OVERVIEW.md"))]
# These names stand for the reader's own scenario files.
PLACEHOLDERS = {"NAME", "my-own", "my-own.yaml"}


def test_every_scenario_named_in_the_docs_exists() -> None:
    known = set(scenario_loader.names()) | PLACEHOLDERS
    named = {
        (document.name, name)
        for document in DOCUMENTS
        for name in re.findall(r"trizone chaos run ([A-Za-z0-9.-]+)", document.read_text(encoding="utf-8"))
    }
    assert len(named) > 4
    assert not {(document, name) for document, name in named if name not in known}


def test_readme_shows_the_measured_write_outages() -> None:
    for row in generate_chaos_page.readme_rows(generate_chaos_page.PAGE.read_text(encoding="utf-8")).values():
        assert re.search(r"\| [\d,]+ ms \|$", row)
        assert row in generate_chaos_page.README.read_text(encoding="utf-8").splitlines()


def example_scenario(name: str) -> Scenario:
    text = "\n".join(page.read_text(encoding="utf-8") for page in sorted((ROOT / "docs" / "chaos").glob("*.md")))
    example = re.search(rf"```yaml\n(name: {name}\n.*?)```", text, re.DOTALL)
    assert example is not None
    return scenario_loader.load(example[1], "docs/chaos")


@pytest.mark.parametrize("name", ["my-own", "bad-day"])
def test_documented_example_scenario_loads(name: str) -> None:
    assert example_scenario(name).name == name


def test_every_fault_type_appears_in_a_bundled_or_example_scenario() -> None:
    loaded = [scenario_loader.load_file(scenario_loader.FOLDER / f"{name}.yaml") for name in scenario_loader.names()]
    assert len(loaded) >= 12
    assert set(scenario_loader.names()) >= {"az-flapping-then-second-node", "az-lost-and-back", "az-lost-during-deploy"}
    faults = [fault for source in (*loaded, example_scenario("bad-day")) for fault in source.faults]
    used = {name for fault in faults for name in fault_names(fault)}
    assert used == set(FAULTS), "scenarios must show every fault"


def fault_names(fault: object) -> set[str]:
    chosen = [str(values["fault"]) for values in getattr(fault, "of", ()) if isinstance(values, dict)]
    return {str(getattr(fault, "fault", "")), *chosen}


def test_documented_examples_of_fault_targets_are_valid() -> None:
    for text in re.findall(r"^    ([a-z].*?)  ", str(victims.__doc__), re.MULTILINE):
        for example in text.replace("NAME", "first").replace("`", "").split(", "):
            assert victims.is_valid(example), example
