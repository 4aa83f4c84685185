"""Pages that a generator writes are what it writes now."""

from __future__ import annotations

import re

import pytest

from scripts import generate_api_support, generate_settings

pytestmark = pytest.mark.unit


def test_the_page_of_api_support_is_up_to_date() -> None:
    assert generate_api_support.PAGE.read_text(encoding="utf-8") == generate_api_support.page(), (
        "run `make api-support`"
    )


def test_the_page_of_api_support_calls_no_setting_merely_stored() -> None:
    merely_stored = re.compile(r"only stored|stored and (returned|shown|described)")
    assert [line for line in generate_api_support.page().splitlines() if merely_stored.search(line)] == []


def test_the_reference_of_cluster_yaml_is_up_to_date() -> None:
    assert generate_settings.PAGE.read_text(encoding="utf-8") == generate_settings.page(), "run `make settings`"
