"""Tests of the handler that ships orders."""

import shipments


def test_a_paid_order_gets_a_parcel(trizone_cluster):
    trizone_cluster.resource.Table("Orders").put_item(Item={"id": "order-1", "state": "paid"})
    shipments.ship("order-1")
    assert trizone_cluster.resource.Table("Parcels").scan(ConsistentRead=True)["Items"] == [{"order": "order-1"}]
