"""An expression that refers to a large value hundreds of times traverses it only a few times."""

import pytest
from refusals import refused

from dynamo.expressions import Bindings, apply_update, matches, parse_condition, parse_update

pytestmark = pytest.mark.unit

CLAUSES = 100


class Counted(list):
    """A list that counts the passes through it."""

    passes = 0

    def __iter__(self):
        self.passes += 1
        return super().__iter__()

    def __contains__(self, element):
        self.passes += 1
        return super().__contains__(element)


def texts(count, length=1):
    return Counted({"S": str(number).ljust(length)} for number in range(count))


@pytest.mark.parametrize("kind", ["L", "SS"])
def test_large_expression_value_is_traversed_once_for_many_contains_calls(kind):
    elements = texts(50) if kind == "L" else Counted(map(str, range(50)))
    condition = parse_condition(" OR ".join(f"contains(:v, a{number})" for number in range(CLAUSES)))
    item = {f"a{number}": {"S": "absent"} for number in range(CLAUSES)}
    bindings = Bindings(None, {":v": {kind: elements}})
    assert not matches(condition, item, bindings)
    assert matches(condition, item | {"a99": {"S": "7"}}, bindings)
    assert elements.passes == 1


def test_large_value_repeated_in_a_condition_is_traversed_only_once():
    members = Counted(map(str, range(50)))
    condition = parse_condition(" OR ".join([f"a IN ({','.join([':v'] * 9)})"] * 50))
    assert not matches(condition, {"a": {"SS": ["absent"]}}, Bindings(None, {":v": {"SS": members}}))
    assert members.passes == 1


def test_many_contains_clauses_do_not_each_rescan_the_list():
    elements = texts(50)
    condition = parse_condition(" OR ".join(f"contains(l, :v{number})" for number in range(CLAUSES)))
    values = {f":v{number}": {"L": [{"N": "1"}] * number} for number in range(CLAUSES)}
    assert not matches(condition, {"l": {"L": elements}}, Bindings(None, values))
    assert elements.passes == 2


@pytest.mark.parametrize("target", ["a{}", "m.a{}"])
def test_update_stops_copying_a_large_value_once_the_item_is_too_large(target):
    elements = texts(300, length=1000)
    update = parse_update("SET " + ", ".join(f"{target.format(number)} = l" for number in range(CLAUSES)))
    with refused("ValidationException", "exceeded the maximum allowed size"):
        apply_update(update, {"l": {"L": elements}, "m": {"M": {}}}, Bindings(None, None))
    assert elements.passes <= 4
