"""The plugin in a project with an old botocore."""

from contextlib import closing
from pathlib import Path

import boto3
import botocore
import pytest
from plugin_helpers import options
from pytest_trizone import TrizoneError
from pytest_trizone.callers import Callers
from pytest_trizone.shared import SharedCluster

pytestmark = pytest.mark.unit


@pytest.mark.parametrize(("version", "value_count"), [("1.29.0", 2), ("1.33.1", 2), ("1.33.2", 3)])
def test_redirect_returns_as_many_values_as_botocore_unpacks(version, value_count, monkeypatch) -> None:
    client = boto3.client("dynamodb", "us-east-1", aws_access_key_id="key", aws_secret_access_key="secret")
    monkeypatch.setattr(botocore, "__version__", version)
    with closing(SharedCluster(options()).redirect(lambda _: None, Callers(Path()))):
        assert len(client._resolve_endpoint_ruleset(None, {}, {})) == value_count


def test_unsupported_botocore_error_names_the_required_version(monkeypatch) -> None:
    monkeypatch.setattr(botocore, "__version__", "1.28.5")
    with pytest.raises(TrizoneError, match=r"botocore 1\.28\.5 is too old: Trizone needs 1\.29 or later\nnext: "):
        SharedCluster(options()).redirect(lambda _: None, Callers(Path()))
