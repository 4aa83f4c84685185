"""Tests that send messages off this machine, and two that do not unless a fault occurs."""

import subprocess
import time

import notifier
import pytest


@pytest.fixture(scope="module")
def account():
    notifier.post("/module-fixture")


@pytest.fixture
def cleanup():
    yield
    notifier.post("/teardown")


@pytest.mark.parametrize("way", [way for way in notifier.WAYS if way != "nothing"])
def test_order(way):
    notifier.order(way)


@pytest.mark.parametrize("_turn", [1, 2])
@pytest.mark.usefixtures("account")
def test_with_account(_turn):
    notifier.order("nothing")


@pytest.mark.usefixtures("cleanup")
def test_with_cleanup():
    notifier.order("nothing")


def test_with_function(trizone_cluster):
    subprocess.run(["trizone", "trigger", "add", "Shop", "notifier.py:on_records", "--no-check"], check=True)
    notifier.order("nothing")
    while "InvokeFunction" not in [request.operation for request in trizone_cluster.requests]:
        time.sleep(0.05)


def test_register():
    notifier.register()


def test_pay():
    assert notifier.pay() == 5
