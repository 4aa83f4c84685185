"""The application under test. The `trizone_cluster` fixture comes with the pytest-trizone package."""

import pytest
from gift_cards import GiftCards


@pytest.fixture
def cards(trizone_cluster):  # noqa: ARG001 - the fixture points boto3 at the cluster
    """The application, with one card of 50.00."""
    cards = GiftCards()
    cards.issue("XMAS", "ada", 5000)
    return cards
