"""Fixtures of session scope, which a test first requests in the middle of a module."""

import os

import pytest
from wide_tables import create, delete, put


@pytest.fixture(scope="session", autouse=True)
def _settings():
    os.environ |= {"AWS_DEFAULT_REGION": "us-east-1", "AWS_ACCESS_KEY_ID": "testing"}


@pytest.fixture(scope="session")
def whole():
    create("whole", "w")
    put("seeded", "s")
    yield
    delete("whole")
