"""Which vector indexes a restored table gets."""

from typing import Any

import pytest
from control_bench import UNITS, Bench
from refusals import refused
from vector_requests import vector_index
from vector_table import NEAR, VECTOR_TABLE

from dynamo.requests import parse_create_table
from services.backups.restore_api import create_request

pytestmark = pytest.mark.unit

PLAIN = vector_index("plain", Projection={"ProjectionType": "INCLUDE", "NonKeyAttributes": ["a", "b"]})
UNSORTED = PLAIN | {"Projection": {"ProjectionType": "INCLUDE", "NonKeyAttributes": ["b", "a"]}}
PROVISIONED = {"BillingModeOverride": "PROVISIONED", "ProvisionedThroughputOverride": UNITS}


def restored(overrides: dict[str, Any]) -> dict[str, Any]:
    source = Bench().create_table(**VECTOR_TABLE | {"VectorIndexes": [NEAR, PLAIN]})
    request = create_request(source, {"TargetTableName": "restored", **overrides})
    parse_create_table(request)
    return request


@pytest.mark.parametrize(
    ("overrides", "indexes", "attributes"),
    [
        pytest.param({}, [NEAR, PLAIN], ["kind", "pk", "tenant"], id="all"),
        pytest.param({"VectorIndexOverride": [PLAIN]}, [PLAIN], ["pk"], id="some"),
        pytest.param({"VectorIndexOverride": [UNSORTED]}, [UNSORTED], ["pk"], id="another order"),
        pytest.param({"VectorIndexOverride": [], **PROVISIONED}, None, ["pk"], id="none"),
    ],
)
def test_vector_index_override_selects_the_restored_indexes(
    overrides: dict[str, Any], indexes: Any, attributes: list[str]
) -> None:
    request = restored(overrides)
    assert request.get("VectorIndexes") == indexes
    assert [definition["AttributeName"] for definition in request["AttributeDefinitions"]] == attributes


@pytest.mark.parametrize(
    ("overrides", "text"),
    [
        ({"VectorIndexOverride": [vector_index("new")]}, "does not match"),
        ({"VectorIndexOverride": [PLAIN | {"Dimensions": 3}]}, "does not match"),
        ({"VectorIndexOverride": [vector_index("near", "EUCLIDEAN")]}, "does not match"),
        ({"VectorIndexOverride": [PLAIN, PLAIN]}, "Duplicate index name"),
        (PROVISIONED, "only supported for PAY_PER_REQUEST"),
    ],
)
def test_restore_with_invalid_vector_index_settings_is_refused(overrides: dict[str, Any], text: str) -> None:
    with refused(message_part=text):
        restored(overrides)
