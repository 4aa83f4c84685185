"""The service that the third-party clients connect to: `--endpoint URL`, or a cluster that the tests start."""

import os
import uuid
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from testbed.harness.cluster import LocalCluster

ISOLATED = {
    "AWS_EC2_METADATA_DISABLED": "true",
    "AWS_CONFIG_FILE": os.devnull,
    "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
    "AWS_PAGER": "",
}


@pytest.fixture(scope="session")
def endpoint(request: pytest.FixtureRequest) -> str:
    given: str = request.config.getoption("--endpoint")
    return given or request.getfixturevalue("shared_cluster").endpoint()


@pytest.fixture
def table() -> str:
    """An unused table name."""
    return f"songs-{uuid.uuid4().hex[:12]}"


@pytest.fixture
def client_environment(endpoint: str) -> dict[str, str]:
    """An environment that points a program at the service, with AWS profiles and the EC2 metadata service disabled."""
    return os.environ | {
        "AWS_ENDPOINT_URL_DYNAMODB": endpoint,
        "AWS_ACCESS_KEY_ID": os.environ.get("AWS_ACCESS_KEY_ID", "local"),
        "AWS_SECRET_ACCESS_KEY": os.environ.get("AWS_SECRET_ACCESS_KEY", "local"),
        "AWS_DEFAULT_REGION": "us-east-1",
        "AWS_REGION": "us-east-1",
        **ISOLATED,
    }


@pytest.fixture(scope="session")
def secure_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalCluster]:
    """Like `trizone up --secure`, with the users and roles of access.yaml."""
    access = Path(__file__).with_name("access.yaml").read_text()
    with closing(LocalCluster(tmp_path_factory.mktemp("secure"), secure=True, access=access)) as cluster:
        cluster.start()
        cluster.wait_whole()
        yield cluster


@pytest.fixture
def secure_environment(request: pytest.FixtureRequest) -> dict[str, str]:
    """The environment of the user `app` on the secure cluster. With `--endpoint`, that service is used instead."""
    if given := request.config.getoption("--endpoint"):
        return request.getfixturevalue("client_environment") | {"AWS_ENDPOINT_URL": given}
    others = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}
    variables = request.getfixturevalue("secure_cluster").environment("app")
    return others | ISOLATED | variables | {"NODE_EXTRA_CA_CERTS": variables["AWS_CA_BUNDLE"]}
