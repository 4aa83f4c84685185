"""Tests of the welcome coupon."""

import coupons


def test_a_customer_keeps_the_first_coupon():
    assert coupons.welcome("ada") == coupons.welcome("ada")
