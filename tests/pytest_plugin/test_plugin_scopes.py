"""Layers of fixtures above function scope, their effect on the seed, and the overlay of environment variables."""

import os
import re
from typing import Any
from unittest import mock

import pytest
from plugin_helpers import ORDERS
from pydantic import TypeAdapter
from pytest_trizone import plugin
from pytest_trizone.environment import SetupOverlay
from pytest_trizone.hooks import Hooks
from pytest_trizone.scopes import Scopes, WideFixture
from refusals import refusal

from local.control.captures import SEEDS_CACHED_MAX, Captures
from local.reset.layers import Layer, TableSettings, TableState, applied, by_key, difference, id_of, items_of
from local.seed.model import Seed

pytestmark = pytest.mark.unit

EAST = "us-east-1"


def set_up(scopes: Scopes, name: str, *, changes: bool = True) -> WideFixture:
    fixture = WideFixture(name, None, is_redirected=True)
    scopes.fixtures.append(fixture)
    scopes.add_layer(fixture, {"id": name, "layer": [name] * changes})
    return fixture


def test_earlier_fixture_can_be_torn_down_before_a_later_one() -> None:
    scopes = Scopes()
    module, _, _ = set_up(scopes, "module"), set_up(scopes, "session"), set_up(scopes, "idle", changes=False)
    assert [layer["id"] for layer in scopes.layers] == ["module", "session"]
    scopes.note_reset()
    scopes.remove(module)
    assert [layer["id"] for layer in scopes.layers] == ["session"]
    assert not scopes.can_set_up


def test_only_fixtures_that_change_data_require_a_cluster_reset() -> None:
    scopes = Scopes()
    scopes.note_reset()
    idle = set_up(scopes, "idle", changes=False)
    assert scopes.is_reset
    first, second = set_up(scopes, "first"), set_up(scopes, "second")
    assert (scopes.is_reset, scopes.can_set_up) == (False, True)
    scopes.note_test()
    assert (scopes.can_tear_down(idle), scopes.can_tear_down(second)) == (True, False)
    scopes.note_tear_down()
    assert not scopes.can_tear_down(second)
    scopes.note_reset()
    scopes.note_tear_down()
    assert (scopes.can_tear_down(first), scopes.can_set_up) == (True, False)


def tables(*, created_s: float = 0.0, ttl: str = "", **keys: str) -> dict[tuple[str, str], TableState]:
    """Each letter is an item, and a capital one is in the index."""

    def item(key: str) -> dict[str, Any]:
        return {"id": {"S": key.lower()}} | ({"owner": {"S": "ann"}} if key.isupper() else {})

    return {
        (EAST, name): TableState(
            TableSettings(request=ORDERS | {"TableName": name}, ttl_attribute=ttl),
            by_key(ORDERS, map(item, letters)),
            created_s,
        )
        for name, letters in keys.items()
    }


def layer_of(before: Any, after: Any) -> Layer:
    """The difference as a layer, after a round trip through JSON."""
    layer = difference(before, after, since_s=1.0)
    returned = TypeAdapter(Layer).validate_python([change.model_dump(mode="json") for change in layer])
    assert id_of(returned) == id_of(layer)
    return returned


def contents(seed: Seed) -> dict[str, Any]:
    return {table.name: items_of(table) for table in seed.tables}


def expected(**keys: str) -> dict[str, Any]:
    return {name: table.items for (_, name), table in tables(**keys).items()}


def test_seed_data_gains_the_writes_of_a_fixture_but_no_unrelated_writes() -> None:
    seed = applied(Seed(), EAST, [layer_of({}, tables(kept="ab", gone="a", idle="a"))])
    layer = layer_of(tables(kept="abc", gone="a", idle="a", other="a"), tables(kept="AcD", idle="a", other="a", new=""))
    layered = applied(seed, EAST, [layer])
    assert contents(layered) == expected(kept="AD", idle="a", new="")
    (kept,) = [table for table in layered.tables if table.records and table.name == "kept"]
    assert kept.index_counts == {"by_owner": 2}
    assert contents(applied(Seed(), EAST, [layer])) == expected(kept="AD", new="")


def test_outer_fixture_items_survive_unless_an_inner_fixture_recreates_the_table() -> None:
    first = layer_of({}, tables(orders="a"))
    redefined = applied(Seed(), EAST, [first, layer_of(tables(orders=""), tables(orders="", ttl="ends"))])
    assert (contents(redefined), redefined.tables[0].ttl_attribute) == (expected(orders="a"), "ends")
    replaced = layer_of(tables(orders="b"), tables(orders="b", created_s=2.0))
    assert contents(applied(Seed(), EAST, [first, replaced])) == expected(orders="b")


def test_fixture_item_with_a_wrong_key_type_is_refused() -> None:
    layer = layer_of({}, tables(orders="a"))
    layer[0].put[0]["id"] = {"N": "1"}
    assert re.search(r"table 'orders'.*id", refusal(applied, Seed(), EAST, [layer]).message)


def test_cached_fixture_data_can_be_reused_by_id_until_evicted() -> None:
    captures = Captures({"": mock.Mock(**{"settings.shared_region": ""})}, lambda: None)
    first, *others = (layer_of({}, tables(**{f"table{number}": ""})) for number in range(SEEDS_CACHED_MAX + 1))
    assert captures.seed_with(None, EAST, [first]) is captures.seed_with(None, EAST, [id_of(first)])
    for layer in others:
        captures.seed_with(None, EAST, [layer])
    assert "does not have these layers" in refusal(captures.seed_with, None, EAST, [id_of(first)]).message


def test_plugin_hooks_are_compatible_with_pluggy_0_13() -> None:
    hooks = [hook for owner in (plugin, Hooks) for name, hook in vars(owner).items() if name.startswith("pytest_")]
    assert {getattr(hook, "pytest_impl", {}).get("specname") for hook in hooks} == {None}


def test_setup_plan_does_not_start_the_cluster() -> None:
    config = mock.Mock(getoption={"setupplan": True}.get)
    hooks = Hooks(config)
    try:
        hooks.lifecycle = lifecycle = mock.Mock(**{"end_run.return_value": False})
        hooks.use_cluster_everywhere()
        hooks.pytest_runtest_setup(mock.Mock(**{"get_closest_marker.return_value": None}))
    finally:
        for call in config.add_cleanup.call_args_list:
            call.args[0]()
    lifecycle.use_cluster.assert_not_called()


def test_environ_setdefault_still_works_while_the_plugin_overrides_variables() -> None:
    with mock.patch.dict(os.environ, {"KEY": "real"}, clear=True):
        overlay = SetupOverlay({"KEY": "ours", "AWS_REGION": EAST})
        defaults = [("KEY", "testing"), ("AWS_REGION", "first"), ("AWS_REGION", "second"), ("OTHER", "other")]
        assert [os.environ.setdefault(*pair) for pair in defaults] == ["ours", "first", "first", "other"]
        overlay.close()
        assert os.environ == {"KEY": "real", "AWS_REGION": "first", "OTHER": "other"}
        assert "setdefault" not in vars(os.environ)


def test_plugin_cleanup_keeps_environment_variables_that_a_fixture_changed() -> None:
    with mock.patch.dict(os.environ, {"KEY": "real", "PROFILE": "work"}, clear=True):
        overlay = SetupOverlay({"KEY": "ours", "PROFILE": None, "AWS_REGION": EAST, "AWS_DEFAULT_REGION": EAST})
        os.environ |= {"KEY": "testing", "AWS_DEFAULT_REGION": EAST}
        assert overlay.release_changed() == {"KEY", "AWS_DEFAULT_REGION"}
        overlay.close()
        assert os.environ == {"KEY": "testing", "PROFILE": "work", "AWS_DEFAULT_REGION": EAST}
        os.environ["KEY"] = "ours"
        overlay.close()
        assert os.environ["KEY"] == "real"
