"""The section `regions` of cluster.yaml."""

import pytest

from testbed.harness.settings import settings_text
from topology.settings.cluster import ClusterSettings
from topology.settings.loader import SettingsError, load_settings

pytestmark = pytest.mark.unit

SECRET = "12345678901234567"
WEST = {"name": "west", "routers": ["west.example:8100", "[::1]:8100"]}
GOOD = {"own": "east", "token": SECRET, "others": [WEST]}


def loaded(regions: object) -> ClusterSettings:
    return load_settings(settings_text(nodes=3, routers=1, overrides={"regions": regions}, data_folders={}), "file")


def test_region_token_is_not_in_the_repr_of_the_settings() -> None:
    assert SECRET not in repr(loaded(GOOD))


def test_unset_regions_section_is_omitted_for_backward_compatibility() -> None:
    assert "regions" not in loaded(None).model_dump(mode="json")


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"own": ""}, "requires regions.own"),
        ({"own": "*system"}, "regions.own: must be 1 to 32"),
        ({"own": "west"}, "already the name of this cluster"),
        ({"token": ""}, "requires regions.token"),
        ({"token": "short"}, "16 to 256"),
        ({"token": int(SECRET)}, "must be a string"),
        ({"token": f"{SECRET} x"}, "without spaces"),
        ({"others": [WEST, WEST]}, "already the name of regions.others[0]"),
        ({"others": [WEST | {"routers": []}]}, "at least one"),
        ({"others": [WEST | {"routers": ["http://west:8000"]}]}, "must be host:port"),
        ({"others": [WEST | {"routers": ["west:70000"]}]}, "must be host:port"),
        ({"others": [WEST | {"routers": ["a..b:8100"]}]}, "must be host:port"),
        ({"others": [WEST | {"endpiont": ""}]}, 'did you mean "endpoint"'),
    ],
)
def test_region_settings_errors_do_not_reveal_the_token(change: dict[str, object], message: str) -> None:
    with pytest.raises(SettingsError) as raised:
        loaded(GOOD | change)
    assert message in str(raised.value)
    assert SECRET not in str(raised.value)
