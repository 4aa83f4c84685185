"""The synchronous client, which runs an AsyncClient on an event loop in a background thread.

Any number of threads can share one client, and their calls share its frames. Invariant: its methods take the same
arguments as those of AsyncClient, and `close` stops the thread.
"""

from __future__ import annotations

import asyncio
import copy
import threading
from collections.abc import Callable, Coroutine, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import CancelledError
from queue import SimpleQueue
from types import TracebackType
from typing import Any, Concatenate, ParamSpec, Self, TypeVar

from trizone import forks, requests
from trizone.aio import TIMEOUT_S, AsyncClient
from trizone.caller import OnThrottled
from trizone.changes import PATIENCE_S, Run, SyncChanges
from trizone.credentials import CredentialsSource
from trizone.hooks import Hooks
from trizone.ranges import Items, Page
from trizone.requests import Key, Prepared, PreparedRange, described_by
from trizone.streams import Start
from trizone.tls import FilePath
from trizone.values import Item

P = ParamSpec("P")
T = TypeVar("T")


def _call_method(build: Callable[P, Prepared[T]]) -> Callable[Concatenate[Client, P], T]:
    @described_by(build)
    def method(self: Client, /, *args: P.args, **kwargs: P.kwargs) -> T:
        prepared = build(*args, **kwargs)
        return prepared.read(self._run(self._client._call(prepared.operation, prepared.request, prepared.kind)))

    return method


def _paged_method(build: Callable[P, PreparedRange]) -> Callable[Concatenate[Client, P], SyncItems]:
    @described_by(build)
    def method(self: Client, /, *args: P.args, **kwargs: P.kwargs) -> SyncItems:
        return SyncItems(self._run, Items(self._client.call, build(*args, **kwargs)))

    return method


class SyncItems:
    """The result of a query or scan. Use `for item in items`, `for page in items.pages()` or `items.all()`."""

    def __init__(self, run: Run, items: Items) -> None:
        self._run = run
        self._items = items

    def __iter__(self) -> Iterator[Item]:
        for page in self.pages():
            yield from page.items

    def all(self) -> list[Item]:
        """Return all items as a list."""
        return list(self)

    def pages(self) -> Iterator[Page]:
        """Yield the pages as they arrive."""
        pages = self._items.pages()

        async def next_page() -> Page | None:
            return await anext(pages, None)

        try:
            while (page := self._run(next_page())) is not None:
                yield page
        finally:
            self._run(pages.aclose())


class Client:
    """Thread-safe client for a Trizone cluster: `with trizone.Client("127.0.0.1:8100") as db: ...`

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
        self._client = AsyncClient(
            routers,
            az=az,
            region=region,
            timeout_s=timeout_s,
            hedge=hedge,
            hooks=hooks,
            on_throttled=on_throttled,
            credentials=credentials,
            tls=tls,
            ca_file=ca_file,
            cert_file=cert_file,
            key_file=key_file,
        )
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread: threading.Thread | None = None
        self._closing: asyncio.Event | None = None
        self._tasks: set[asyncio.Task[Any]] = set()

    def __enter__(self) -> Self:
        forks.begin()
        started = threading.Event()
        self._thread = threading.Thread(
            target=lambda: asyncio.run(self._run_until_closed(started)), name="trizone", daemon=True
        )
        self._thread.start()
        started.wait()
        return self

    async def _run_until_closed(self, started: threading.Event) -> None:
        self._closing = asyncio.Event()
        try:
            async with self._client:
                self._loop = asyncio.get_running_loop()
                started.set()
                await self._closing.wait()
        finally:
            started.set()

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.close()

    def close(self) -> None:
        """Close all sessions and stop the background thread."""
        loop, thread, closing = self._loop, self._thread, self._closing
        if loop is None or thread is None or closing is None:
            return
        self._loop = self._thread = self._closing = None
        # A forked child has no background thread, and waking the loop would wake the parent's loop instead.
        if not forks.is_spoilt():
            loop.call_soon_threadsafe(closing.set)
            thread.join()

    def within(self, timeout_s: float) -> Self:
        """Return a view of this client with a different timeout: `db.within(0.2).get_item(...)`."""
        other = copy.copy(self)
        other._client = self._client.within(timeout_s)
        return other

    def _run(self, work: Coroutine[Any, Any, T]) -> T:
        if self._loop is None or forks.is_spoilt():
            work.close()
            forks.check()
            raise RuntimeError("the client is not open; use it in a `with` block")
        # Avoid run_coroutine_threadsafe: Ctrl-C can leave its future locked, which blocks the loop forever.
        ended: SimpleQueue[asyncio.Task[T]] = SimpleQueue()
        self._loop.call_soon_threadsafe(self._begin, work, ended)
        task = ended.get()
        if task.cancelled():
            raise CancelledError
        return task.result()

    def _begin(self, work: Coroutine[Any, Any, T], ended: SimpleQueue[asyncio.Task[T]]) -> None:
        def end(task: asyncio.Task[T]) -> None:
            self._tasks.discard(task)
            if not task.cancelled():
                # Otherwise asyncio would log the error of a call whose caller was interrupted.
                task.exception()
            ended.put(task)

        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(end)

    def call(self, operation: str, request: dict[str, Any]) -> dict[str, Any]:
        """Call any operation by name. The request and the response are DynamoDB JSON."""
        return self._run(self._client.call(operation, request))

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

    def wait_active(self, table: str, timeout_s: float = 30.0) -> None:
        """Wait until the table is ACTIVE. Raises DeadlineExceeded after `timeout_s` seconds."""
        self._run(self._client.wait_active(table, timeout_s))

    def changes(
        self,
        table: str,
        *,
        start: Start = "oldest",
        checkpoint: str | None = None,
        follow: bool = True,
        patience_s: float = PATIENCE_S,
    ) -> SyncChanges:
        """Read the stream of a table, or the stream with the given ARN.

        Each change is yielded once, and changes to the same item arrive in order.

        - `start`: "oldest", "latest" or a datetime.
        - `checkpoint`: a checkpoint from an earlier reader. Overrides `start`.
        - `follow`: whether to wait for new changes. If False, the loop ends after the changes that existed when it
          started.
        - `patience_s`: how long to keep retrying during an outage, in seconds.

        The reader raises TrimmedDataAccessException instead of skipping changes.
        """
        changes = self._client.changes(table, start=start, checkpoint=checkpoint, follow=follow, patience_s=patience_s)
        return SyncChanges(self._run, changes)

    def batch_get(self, table: str, keys: Iterable[Key], *, consistent: bool = False) -> list[Item | None]:
        """Read any number of items and return them in the order of `keys`, with None for each missing item."""
        return self._run(self._client.batch_get(table, keys, consistent=consistent))

    def batch_write(self, table: str, put: Iterable[Mapping[str, Any]] = (), delete: Iterable[Key] = ()) -> None:
        """Put and delete any number of items, applying each write only once.

        The writes run concurrently, so do not list an item more than once.
        """
        self._run(self._client.batch_write(table, put, delete))
