"""Scopes that overlap, parameters, other seeds, and requests that pytest does not see in advance."""

import os

import pytest
from wide_tables import CLIENT, contents, create, delete, put


@pytest.fixture(scope="module")
def orders(trizone_cluster):
    create("orders", "o", client=trizone_cluster.client)
    yield trizone_cluster
    delete("orders")


@pytest.fixture(scope="module")
def late(request):
    request.getfixturevalue("trizone_cluster")
    create("late", "l")
    return lambda name: request.addfinalizer(lambda: delete(name))


def own(tables):
    """Under pytest-xdist, the session's fixture may or may not have been set up."""
    return {name: keys for name, keys in tables.items() if name not in ("whole", "seeded")}


def test_a_module_fixture_can_request_the_cluster(orders):
    assert own(contents()) == {"orders": "o"}
    put("orders", "x")
    orders.stale_reads()


def test_a_session_fixture_starts_in_the_middle(orders, whole):
    assert contents() == {"seeded": "s", "orders": "o", "whole": "w"}


@pytest.mark.trizone(seed=[])
def test_another_seed(orders, whole):
    assert contents() == {"seeded": "s", "orders": "o", "whole": "w"}


@pytest.mark.usefixtures("orders")
class TestParameters:
    @pytest.fixture(scope="class", params="ab")
    @classmethod
    def key(cls, request):
        create("class", request.param)
        return request.param

    def test_it(self, key):
        assert own(contents()) == {"orders": "o", "class": key}


def test_a_request_in_the_middle_of_a_test(orders, request):
    put("orders", "x")
    request.getfixturevalue("late")("late")
    assert own(contents()) == {"orders": "ox", "late": "l"}


def test_a_fixture_that_once_requested_the_cluster(late):
    assert own(contents()) == {"orders": "o", "late": "l"}


class TestAnotherFixtureOfThatName:
    @pytest.fixture
    def late(self): ...

    def test_it(self, late):
        assert "TRIZONE_CONTROL_URL" not in os.environ


class TestAnotherTrizoneCluster:
    @pytest.fixture(scope="class")
    @classmethod
    def trizone_cluster(cls):
        return "the project's own"

    @pytest.fixture(scope="class")
    @classmethod
    def wide(cls, trizone_cluster):
        return trizone_cluster

    def test_it(self, wide):
        assert wide == "the project's own"


def test_a_later_request_for_a_fixture_that_is_set_up(request):
    request.getfixturevalue("orders")
    assert own(contents()) == {"orders": "o", "late": "l"}
    delete("late")
    assert CLIENT.meta.endpoint_url != request.getfixturevalue("trizone_cluster").endpoint
