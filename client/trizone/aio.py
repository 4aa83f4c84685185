"""The asynchronous client. Its typed methods send the requests built by trizone.requests.

Invariant: a client and all its calls belong to one event loop, and `close` releases all its resources.
"""

from __future__ import annotations

import asyncio
import copy
import os
import random
import uuid
from collections.abc import Callable, Coroutine, Iterable, Mapping, Sequence
from functools import partial
from types import TracebackType
from typing import Any, Concatenate, ParamSpec, Self, TypeVar

import orjson

from trizone import forks, requests
from trizone.batches import BatchWriter, ThrottledBatch, in_parallel
from trizone.caller import Caller, Kind, OnThrottled, kind_of
from trizone.changes import PATIENCE_S, Changes
from trizone.credentials import CredentialsSource
from trizone.dialer import Security
from trizone.errors import DeadlineExceeded, ResourceNotFoundException
from trizone.hooks import Hooks
from trizone.ranges import Items
from trizone.requests import Key, Prepared, PreparedRange, described_by
from trizone.routers import Routers
from trizone.streams import Start
from trizone.tls import FilePath
from trizone.values import Item

P = ParamSpec("P")
T = TypeVar("T")

VERSION = "1.0.0"
TIMEOUT_S = 10.0
_ACTIVE_POLL_S = 0.05


def _call_method(build: Callable[P, Prepared[T]]) -> Callable[Concatenate[AsyncClient, P], Coroutine[Any, Any, T]]:
    """Create a client method that builds a request with `build`, sends it and decodes the response."""

    @described_by(build)
    async def method(self: AsyncClient, /, *args: P.args, **kwargs: P.kwargs) -> T:
        prepared = build(*args, **kwargs)
        return prepared.read(await self._call(prepared.operation, prepared.request, prepared.kind))

    return method


def _paged_method(build: Callable[P, PreparedRange]) -> Callable[Concatenate[AsyncClient, P], Items]:
    """Create a client method that builds a Query or Scan with `build` and iterates over its results."""

    @described_by(build)
    def method(self: AsyncClient, /, *args: P.args, **kwargs: P.kwargs) -> Items:
        return Items(self.call, build(*args, **kwargs))

    return method


class AsyncClient:
    """Asynchronous client for a Trizone cluster: `async with trizone.AsyncClient(["127.0.0.1:8100"]) as db: ...`

    - `routers`: the `host:port` SDK addresses of one or more routers, as shown by `trizone status`.
    - `az`: the availability zone in which this program runs (default $TRIZONE_AZ). Routers in that zone are preferred.
    - `timeout_s`: the timeout of each call in seconds, including retries. Use `within` to override it.
    - `hedge`: whether to send a slow eventually consistent read to a second router as well.
    - `on_throttled`: a function that receives the error of each throttled attempt that the client is about to retry.
    - `credentials`: a `trizone.Credentials`, or a function that returns current ones (default: the AWS variables).
    - `tls`: True requires TLS (as does TRIZONE_TLS=1), and False forbids it. By default, the router's port decides.
    - `ca_file`: the authorities that may sign the routers' certificates (default $AWS_CA_BUNDLE). Implies `tls`.
    - `cert_file`, `key_file`: the client's certificate and private key, for a private link. Imply `tls`.
    """

    def __init__(
        self,
        routers: str | Sequence[str],
        *,
        az: str | None = None,
        region: str = "us-east-1",
        timeout_s: float = TIMEOUT_S,
        hedge: bool = True,
        hooks: Hooks | None = None,
        on_throttled: OnThrottled | None = None,
        credentials: CredentialsSource | None = None,
        tls: bool | None = None,
        ca_file: FilePath | None = None,
        cert_file: FilePath | None = None,
        key_file: FilePath | None = None,
    ) -> None:
        self._addresses = [routers] if isinstance(routers, str) else list(routers)
        if not self._addresses:
            raise ValueError("no router address given; expected at least one HOST:PORT")
        self._security = Security(
            credentials=credentials, tls=tls, ca_file=ca_file, cert_file=cert_file, key_file=key_file
        )
        for address in self._addresses:
            self._security.requires_tls(address)  # rejects conflicting arguments before the first call
        self._az = az if az is not None else os.environ.get("TRIZONE_AZ", "")
        self._region = region
        self._timeout_s = timeout_s
        self._is_hedging = hedge and len(self._addresses) > 1
        self._hooks = hooks
        self._on_throttled = on_throttled
        self._routers: Routers | None = None
        self._caller: Caller | None = None

    async def __aenter__(self) -> Self:
        forks.begin()
        rng = random.SystemRandom()
        client = f"trizone-python/{VERSION}"
        self._routers = Routers(
            self._addresses, az=self._az, region=self._region, client=client, rng=rng, security=self._security
        )
        self._caller = Caller(self._routers, rng, hedges=self._is_hedging, on_throttled=self._on_throttled)
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        await self.close()

    async def close(self) -> None:
        """Close all sessions. Calls in flight fail as if their router had become unreachable."""
        if self._routers is not None and not forks.is_spoilt():
            await self._routers.close()
            self._routers = self._caller = None

    def within(self, timeout_s: float) -> Self:
        """Return a view of this client with a different timeout: `await db.within(0.2).get_item(...)`."""
        other = copy.copy(self)
        other._timeout_s = timeout_s
        return other

    # --- any operation ------------------------------------------------------------------------------------------------

    async def call(self, operation: str, request: dict[str, Any]) -> dict[str, Any]:
        """Call any operation by name. The request and the response are DynamoDB JSON."""
        return await self._call(operation, request, kind_of(operation, request))

    async def _call(self, operation: str, request: dict[str, Any], kind: Kind) -> dict[str, Any]:
        forks.check()
        caller = self._caller
        if caller is None:
            raise RuntimeError("the client is not open; use it in an `async with` block")
        if kind is Kind.TRANSACTION and "ClientRequestToken" not in request:
            # All attempts share one token, so the transaction is applied once, whichever routers they reach.
            request = request | {"ClientRequestToken": uuid.uuid4().hex}
        if self._hooks is not None:
            return await self._send_with_hooks(self._hooks, caller, operation, request, kind)
        return await self._send(caller, operation, request, kind)

    async def _send(self, caller: Caller, operation: str, request: dict[str, Any], kind: Kind) -> dict[str, Any]:
        response: dict[str, Any] = orjson.loads(
            await caller.call(operation, orjson.dumps(request), kind, self._timeout_s)
        )
        return response

    async def _send_with_hooks(
        self, hooks: Hooks, caller: Caller, operation: str, request: dict[str, Any], kind: Kind
    ) -> dict[str, Any]:
        now_s = asyncio.get_running_loop().time
        began_at_s = now_s()
        begun = hooks.began(operation, request)
        failed: Exception | None = None
        try:
            return await self._send(caller, operation, request, kind)
        except Exception as error:
            failed = error
            raise
        finally:
            hooks.ended(begun, now_s() - began_at_s, failed)

    # --- typed operations ---------------------------------------------------------------------------------------------

    get_item = _call_method(requests.get_item)
    put_item = _call_method(requests.put_item)
    update_item = _call_method(requests.update_item)
    delete_item = _call_method(requests.delete_item)
    transact_write = _call_method(requests.transact_write)
    transact_get = _call_method(requests.transact_get)
    execute_transaction = _call_method(requests.execute_transaction)
    query = _paged_method(requests.query)
    scan = _paged_method(requests.scan)
    search_vectors = _call_method(requests.search_vectors)
    create_table = _call_method(requests.create_table)
    delete_table = _call_method(requests.delete_table)
    describe_table = _call_method(requests.describe_table)
    list_tables = _call_method(requests.list_tables)

    async def wait_active(self, table: str, timeout_s: float = 30.0) -> None:
        """Wait until the table is ACTIVE. Raises DeadlineExceeded after `timeout_s` seconds."""
        try:
            async with asyncio.timeout(timeout_s):
                while True:
                    if await self._is_active(table):
                        return
                    await asyncio.sleep(_ACTIVE_POLL_S)
        except TimeoutError:
            raise DeadlineExceeded(f"table {table} did not become ACTIVE within {timeout_s:g} s") from None

    async def _is_active(self, table: str) -> bool:
        try:
            return bool((await self.describe_table(table))["TableStatus"] == "ACTIVE")
        except ResourceNotFoundException:
            return False  # this router's catalog does not have the table yet

    def changes(
        self,
        table: str,
        *,
        start: Start = "oldest",
        checkpoint: str | None = None,
        follow: bool = True,
        patience_s: float = PATIENCE_S,
    ) -> Changes:
        """Read the stream of a table, or the stream with the given ARN.

        Each change is yielded once, and changes to the same item arrive in order.

        - `start`: "oldest", "latest" or a datetime.
        - `checkpoint`: a checkpoint from an earlier reader. Overrides `start`.
        - `follow`: whether to wait for new changes. If False, the loop ends after the changes that existed when it
          started.
        - `patience_s`: how long to keep retrying during an outage, in seconds.

        The reader raises TrimmedDataAccessException instead of skipping changes.
        """
        return Changes(self.call, table, start=start, checkpoint=checkpoint, follow=follow, patience_s=patience_s)

    # --- many items ---------------------------------------------------------------------------------------------------

    async def batch_get(self, table: str, keys: Iterable[Key], *, consistent: bool = False) -> list[Item | None]:
        """Read any number of items and return them in the order of `keys`, with None for each missing item."""
        batch = ThrottledBatch(self._timeout_s)
        return await in_parallel(batch.run(self.get_item, table, key, consistent=consistent) for key in keys)

    async def batch_write(self, table: str, put: Iterable[Mapping[str, Any]] = (), delete: Iterable[Key] = ()) -> None:
        """Put and delete any number of items, applying each write only once.

        The writes run concurrently, so do not list an item more than once.
        """
        batch = ThrottledBatch(self._timeout_s)
        await in_parallel(batch.run(self.put_item, table, item) for item in put)
        await in_parallel(batch.run(self.delete_item, table, key) for key in delete)

    def batch_writer(self, table: str) -> BatchWriter:
        """Return a context manager that writes items in the background.

        Example: `async with db.batch_writer("Music") as batch: await batch.put(item)`
        """
        batch = ThrottledBatch(self._timeout_s)
        return BatchWriter(partial(batch.run, self.put_item, table), partial(batch.run, self.delete_item, table))
