"""Tests of refunds."""

import refunds


def test_a_refund_can_be_requested_twice(trizone_cluster):
    trizone_cluster.resource.Table("Bookings").put_item(Item={"id": "booking-1"})
    assert refunds.refund("booking-1", "ada", 1200) == {"status": "ok"}
    assert refunds.refund("booking-1", "ada", 1200) == {"status": "ok"}
