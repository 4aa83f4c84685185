"""Ordinary tests. They pass with and without the bugs."""

import pytest
from gift_cards import Declined


def test_a_new_card_has_its_full_value(cards):
    assert cards.balance("XMAS") == 5000


def test_a_code_is_issued_only_once(cards):
    with pytest.raises(Declined):
        cards.issue("XMAS", "grace", 100)


def test_a_top_up_increases_the_balance(cards):
    cards.top_up("XMAS", 2000, "payment-1")
    assert cards.balance("XMAS") == 7000


def test_an_unknown_card_cannot_be_topped_up(cards):
    with pytest.raises(Declined):
        cards.top_up("EASTER", 2000, "payment-1")


def test_a_payment_reduces_the_balance(cards):
    cards.pay("XMAS", 3000, "order-1")
    assert cards.balance("XMAS") == 2000


def test_a_payment_above_the_balance_is_declined(cards):
    with pytest.raises(Declined):
        cards.pay("XMAS", 5001, "order-1")
    assert cards.balance("XMAS") == 5000
