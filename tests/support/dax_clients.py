"""AWS's Python client for DAX, connected to a test cluster.

Every client has explicit credentials and a region, so it never looks for them in the environment.
"""

from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING, Any

import pytest
from amazondax import AmazonDaxClient
from botocore.config import Config

if TYPE_CHECKING:
    from access.signing import Credentials
    from testbed.harness.cluster import LocalCluster

CONNECT_TIMEOUT_S = 15
READ_TIMEOUT_S = 30


def dax_endpoints(cluster: LocalCluster) -> list[str]:
    """The URLs of all cache nodes."""
    return [cluster.settings.dax_endpoint_of(node) for node in cluster.settings.dax.nodes]


def connect(endpoints: Sequence[str], *, region: str = "us-east-1", retries: bool = False, **keys: str | None) -> Any:
    """An AmazonDaxClient that the caller must close. With `retries`, it uses the client's default retry policy."""
    config = Config(
        connect_timeout=CONNECT_TIMEOUT_S,
        read_timeout=READ_TIMEOUT_S,
        retries=None if retries else {"max_attempts": 0},
    )
    keys = {"aws_access_key_id": "local", "aws_secret_access_key": "local"} | keys
    return AmazonDaxClient(endpoints=list(endpoints), region_name=region, config=config, **keys)


@contextmanager
def dax_client(
    cluster: LocalCluster,
    *,
    node: str = "",
    region: str = "us-east-1",
    retries: bool = False,
    user: str = "",
    credentials: Credentials | None = None,
) -> Iterator[Any]:
    """A client that signs with `credentials`, or else with the key of `user`.

    By default it reads from any cache node and writes to the leader. With `node`, it sends everything to that node.
    """
    key = credentials or cluster.credentials(user)
    keys = {"aws_access_key_id": key.access_key, "aws_secret_access_key": key.secret, "aws_session_token": key.token}
    with ExitStack() as stack:
        environment = stack.enter_context(pytest.MonkeyPatch.context())
        environment.setenv("AWS_EC2_METADATA_DISABLED", "true")
        if cluster.ca_file:
            # The client has no option for a CA file. It reads this variable whenever it opens a connection.
            environment.setenv("SSL_CERT_FILE", str(cluster.ca_file))
        client = stack.enter_context(connect(dax_endpoints(cluster), region=region, retries=retries, **keys))
        if node:
            stack.enter_context(_route_to(client, cluster.settings.dax_endpoint_of(cluster.settings.dax.node(node))))
        yield client


def _route_to(client: Any, endpoint: str) -> Any:
    """Replace the client's random choice of a node, for which it has no option. Returns the pool to close."""
    scheme, address = endpoint.split("://")
    host, port = address.rsplit(":", 1)
    routes = client._cluster
    pool = routes._new_client(scheme, host, (host, int(port)), None)
    routes.read_client = routes.write_client = lambda: pool
    return pool
