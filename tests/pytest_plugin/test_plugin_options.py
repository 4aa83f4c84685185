"""The plugin's options, its marker, and the fault logic that needs no cluster."""

import ast
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import pytest_trizone
from pytest_trizone.explore.hooks import hooks_for
from pytest_trizone.options import Seed, add_options, read_options, seed_of
from pytest_trizone.plugin import pytest_configure
from refusals import refusal

from local.control.faults import FaultEffect, combined, delay_ms_of
from router.http.write_hold import is_write
from trizone_server import testing

pytestmark = pytest.mark.unit


def config(**values: Any) -> Any:
    known = {"seed": ["ini"], "regions": [], "partitions": None, "dax": False, "secure": False} | values
    return SimpleNamespace(
        getini=lambda name: known.get(name.removeprefix("trizone_"), ""), inipath=Path("/project/pytest.ini")
    )


@pytest.mark.parametrize(
    ("values", "environment", "region"),
    [
        ({}, {}, "us-east-1"),
        ({}, {"AWS_DEFAULT_REGION": "eu-west-1"}, "eu-west-1"),
        ({"region": "sa-east-1"}, {"AWS_REGION": "eu-west-1"}, "sa-east-1"),
        ({"regions": ["us-west-2,", "us-east-1"]}, {"AWS_REGION": "eu-west-1"}, "us-west-2"),
    ],
)
def test_region_option_overrides_aws_variables(
    values: dict[str, Any], environment: dict[str, str], region: str
) -> None:
    assert read_options(config(**values), environment).region == region


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"region": "eu west"}, "'eu west' is not a region name"),
        ({"regions": ["us-east-1"]}, "at least two regions"),
        ({"regions": ["a", "b"], "region": "c"}, r"c is not one of trizone_regions \(a, b\)"),
        ({"durability": "none"}, "trizone_durability must be sync or os"),
        ({"account_id": "1111-2222-3333"}, "trizone_account_id must be 12 digits"),
        ({"partitions": 0}, "trizone_partitions must be at least 1"),
    ],
)
def test_invalid_option_error_explains_what_is_wrong(values: dict[str, Any], message: str) -> None:
    with pytest.raises(testing.TrizoneError, match=message):
        read_options(config(**values), {})


@pytest.mark.parametrize("version", [(), (7, 4, 4), (8, 3, "0rc1")])
def test_ini_options_are_compatible_with_older_pytest_versions(version: tuple[int | str, ...]) -> None:
    types: set[str] = set()
    parser: Any = SimpleNamespace(addini=lambda *_, **named: types.add(named.get("type", "string")))
    add_options(parser, version)
    assert types == {"string", "args", "bool"}


def test_ini_options_are_read_correctly_under_older_pytest_versions() -> None:
    unset = read_options(config(partitions=[], dax=[]), {})
    assert (unset.partitions, unset.dax) == (None, False)
    assert read_options(config(partitions="4"), {}).partitions == 4


def test_trizone_marker_overrides_the_seed_from_the_ini_file() -> None:
    assert seed_of(config(), []) == Seed([Path("/project/ini")])
    assert seed_of(config(), [pytest.mark.trizone(seed="a.json").mark]) == Seed([Path("/project/a.json")])
    for wrong in (pytest.mark.trizone("a.json"), pytest.mark.trizone(seed=[], dax=True), pytest.mark.trizone(seed=1)):
        with pytest.raises(testing.TrizoneError, match="takes only paths"):
            seed_of(config(), [wrong.mark])


def test_marker_with_different_seed_data_does_not_inherit_seed_parameters() -> None:
    ini, marker = config(seed_parameters=["A=ini", "B=x=y"]), pytest.mark.trizone
    inner, outer = marker(seed_parameters={"A": "test"}).mark, marker(seed="a", seed_parameters={"A": "", "C": ""}).mark
    assert seed_of(ini, [inner]) == Seed([Path("/project/ini")], {"A": "test", "B": "x=y"})
    assert seed_of(ini, [inner, outer]) == Seed([Path("/project/a")], {"A": "test", "C": ""})
    with pytest.raises(testing.TrizoneError, match="expected NAME=VALUE"):
        seed_of(config(seed_parameters=["A"]), [])
    with pytest.raises(testing.TrizoneError, match="dict of strings"):
        seed_of(ini, [marker(seed_parameters={"A": 1}).mark])


def test_error_while_healing_a_fault_does_not_mask_the_exception_from_the_test() -> None:
    def heal() -> None:
        raise testing.TrizoneError("stopped")

    with pytest.raises(KeyError, match="could not heal"), testing.Fault("n1", heal):
        raise KeyError
    with pytest.raises(testing.TrizoneError), testing.Fault("n1", heal):
        pass


def test_request_is_classified_as_a_write_only_if_it_changes_items() -> None:
    assert is_write(b"DynamoDB_20120810.ExecuteStatement", b'{"Statement": "\\n  update t SET n = n + 1"}')
    assert not is_write(b"DynamoDB_20120810.ExecuteStatement", b'{"Statement": "SELECT * FROM t WHERE a = \'UPDATE\'"}')
    assert not is_write(b"DynamoDB_20120810.UpdateTable", b"{}")


def test_injected_faults_are_combined_per_cluster() -> None:
    faults = [
        FaultEffect(delays_ms={"replicas": 900}),
        FaultEffect(delays_ms={"replicas": 5}),
        FaultEffect(cluster="east", killed=frozenset({"n1"})),
        FaultEffect(cluster="west", killed=frozenset({"n2"})),
    ]
    assert combined(faults, "east") == FaultEffect(
        cluster="east", killed=frozenset({"n1"}), delays_ms={"replicas": 900}
    )


@pytest.mark.parametrize("seconds", [0, -1, 601, float("nan"), True, "1", None])
def test_delay_must_be_a_number_of_seconds_within_the_allowed_range(seconds: object) -> None:
    assert "seconds must be a number" in refusal(delay_ms_of, seconds).message


@pytest.mark.parametrize("error", [ValueError, pytest.UsageError])
@pytest.mark.parametrize(
    ("read", "option"),
    [
        (lambda ini: read_options(ini, {}), "dax"),
        (pytest_configure, "autouse"),
        (lambda ini: hooks_for(ini, None), "repeats"),
    ],
)
def test_unparsable_ini_value_is_reported_with_its_option_name(read, option, error):
    def getini(name):
        if name == f"trizone_{option}":
            raise error("invalid")

    flags = SimpleNamespace(trizone_replay=None, trizone_budget=None)
    with pytest.raises((testing.TrizoneError, pytest.UsageError), match=f"^trizone_{option}: invalid"):
        read(SimpleNamespace(getini=getini, option=flags))


def test_plugin_avoids_await_in_nested_comprehensions_to_support_python_3_10():
    """Python 3.10 rejects this syntax, and the linter does not detect it."""
    comprehensions = ast.ListComp | ast.SetComp | ast.DictComp | ast.GeneratorExp
    for file in Path(pytest_trizone.__file__).parent.rglob("*.py"):
        tree = ast.parse(file.read_text())
        outer = [node for node in ast.walk(tree) if isinstance(node, comprehensions)]
        inner = [node for parent in outer for node in ast.walk(parent) if node is not parent and node in outer]
        assert not [node.lineno for nested in inner for node in ast.walk(nested) if isinstance(node, ast.Await)], file
