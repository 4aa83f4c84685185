"""The tests of the shops. $STACKS names each module with its entry, as in `shop_boto3+flask shop_pynamodb+direct`.

An entry yields a function that runs one of the module's functions. The frameworks are imported late on purpose.
"""

import asyncio
import os
import socket
import threading
from contextlib import contextmanager
from importlib import import_module

import pytest

STACKS = os.environ["STACKS"].split()


def direct(shop):
    yield lambda action, **arguments: getattr(shop, action)(**arguments)


def flask(shop):
    with import_module("site_flask").create(shop).test_client() as client:
        yield lambda action, **arguments: client.post(f"/{action}?a=b", json=arguments).json["result"]


def wsgi(shop):
    site = import_module("site_flask")
    client = import_module("werkzeug.test").Client(site.with_middleware(site.create(shop)))
    yield lambda action, headers=None, **body: client.post(f"/{action}", json=body, headers=headers).json["result"]


def django(shop, post=lambda *more, **named: import_module("django.test").Client().post(*more, **named)):
    if not (settings := import_module("django.conf").settings).configured:
        settings.configure(**import_module("site_django").SETTINGS)
        import_module("django").setup()
    with import_module("django.db").connection.cursor() as cursor:
        cursor.execute("DROP TABLE IF EXISTS shop")
        cursor.execute(f"CREATE TABLE shop AS SELECT '{shop.__name__}' AS name")
    yield posting(lambda path, json, headers: post(path, json, "application/json", headers=headers))


def django_async(shop):
    async def post(*more, **named):
        return await import_module("django.test").AsyncClient().post(*more, **named)

    yield from django(shop, import_module("asgiref.sync").async_to_sync(post))


def fastapi(shop):
    with import_module("fastapi.testclient").TestClient(import_module("site_fastapi").create(shop)) as client:
        yield posting(client.post)


def httpx(shop):
    library, app = import_module("httpx"), import_module("site_fastapi").create(shop)

    async def post(path, **options):
        async with library.AsyncClient(transport=library.ASGITransport(app), base_url="http://shop") as client:
            return await client.post(path, **options)

    yield posting(lambda path, **options: asyncio.run(post(path, **options)))


def uvicorn(shop):
    library = import_module("uvicorn")
    server = library.Server(library.Config(import_module("site_fastapi").create(shop), log_config=None))
    with socket.create_server(("127.0.0.1", 0)) as listener:
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        (thread := threading.Thread(target=server.run, args=([listener],))).start()
        with import_module("httpx").Client(base_url=url, trust_env=False, verify=False, timeout=None) as client:
            yield posting(client.post)
        server.should_exit = True
        thread.join()


def posting(post):
    return lambda action, headers=None, **body: post(f"/{action}", json=body, headers=headers).json()["result"]


@pytest.fixture
def table(stack, trizone_cluster):
    name = "visits" if "visits" in stack else "fixed" if "fixed" in stack else "shop"
    table = trizone_cluster.resource.Table(name)
    for key in ("a", "b"):
        table.put_item(Item={"id": key, "amount": 10, "stage": "paid", "names": []})
    return table


@pytest.fixture
def call(stack, table):
    module, entry = stack.split("+")
    with contextmanager(globals()[entry])(import_module(module)) as call:
        yield call


def stored(table, key):
    return table.get_item(Key={"id": key}, ConsistentRead=True)["Item"]


@pytest.mark.parametrize("stack", [stack for stack in STACKS if "visits" not in stack])
class TestShop:
    def test_like(self, call, table):
        call("like", key="a")
        assert stored(table, "a")["amount"] == 11

    def test_pay(self, call, table):
        call("pay", key="b", amount=5, payment="first")
        assert stored(table, "b")["amount"] == 15

    def test_list(self, call):
        assert call("list_all") == ["a", "b"]

    def test_ship(self, call, table):
        call("ship", key="b")
        assert stored(table, "shipment of b")


@pytest.mark.parametrize("stack", [stack for stack in STACKS if "visits" in stack])
class TestMiddleware:
    def test_guard(self, call, table):
        call("rename", {"idempotency-key": "once"}, key="a", name="Ada")
        assert stored(table, "a")["names"] == ["Ada"]

    def test_visit(self, call, table):
        call("page_with_token", {"visitor": "ada"})
        assert stored(table, "ada")["visits"] == 1

    def test_pages(self, call):
        assert len(call("first_page")["items"]) == len(call("page_with_token")["items"]) == 2
