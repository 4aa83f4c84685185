"""Tests of the ratings."""

import reviews


def test_a_rating_changes_the_average(trizone_cluster):
    trizone_cluster.resource.Table("Books").put_item(Item={"title": "Emma", "ratings": [5], "version": "first"})
    assert reviews.rate("Emma", 4) == 4.5
