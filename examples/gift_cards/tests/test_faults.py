"""Tests with faults. Each finds one bug in src/gift_cards.py, and both pass with fixed/gift_cards.py."""

import pytest
from gift_cards import Declined
from pytest_trizone import Cluster


def test_a_card_cannot_be_spent_twice(cards, trizone_cluster: Cluster):
    with trizone_cluster.stale_reads():
        cards.pay("XMAS", 5000, "order-1")
        with pytest.raises(Declined):
            cards.pay("XMAS", 5000, "order-2")


def test_a_top_up_counts_once_during_a_failover(cards, trizone_cluster: Cluster):
    with trizone_cluster.failover_after_write():
        cards.top_up("XMAS", 2000, "payment-1")
    assert cards.balance("XMAS") == 7000
