"""How exploration records an HTTP request and sends it again. The applications need no cluster."""

import asyncio
import gzip
import json
import zlib
from compression import zstd

import flask
import pytest
from pytest_trizone.callers import Callers, Use
from pytest_trizone.explore.http_requests import HttpRecorder
from pytest_trizone.explore.resending import Response, keep_asgi
from pytest_trizone.explore.results import examine_http_response
from werkzeug.test import Client

pytestmark = pytest.mark.unit


@pytest.fixture
def callers(pytestconfig):
    return Callers(pytestconfig.rootpath)


@pytest.fixture
def recorder(callers, monkeypatch):
    recorder = HttpRecorder(callers)
    recorder.install(monkeypatch)
    recorder.is_on = True
    return recorder


def test_kept_request_has_its_whole_body_each_time_it_is_sent(callers, recorder):
    app, requests = flask.Flask(__name__), []

    @app.post("/echo")
    def echo():
        requests.append(callers.running_request())
        return flask.request.json, 201

    recorder.kept_method = "POST"
    assert app.test_client().post("/echo?a=b", json=[1, 2]).json == [1, 2]
    request, recorder.is_on = requests[0], False
    assert (request.method, request.path, callers.serving) == ("POST", "/echo", [])
    expected = {"statusCode": 201, "body": [1, 2], "headers": {"Content-Type": "application/json"}}
    assert [request.resend(), request.resend()] == [expected, expected]


@pytest.mark.usefixtures("recorder")
def test_streamed_response_is_part_of_its_request_and_is_produced_only_on_demand(callers):
    events = []

    def app(_environ, start_response):
        start_response("200 OK", [])
        try:
            while True:
                events.append(callers.running_request().path)
                yield b"more"
        finally:
            events.append("closed")

    response = Client(app).get("/stream")
    assert (events, callers.serving) == (["/stream"], [])
    response.close()
    assert events == ["/stream", "closed"]


def test_kept_asgi_request_has_all_chunks_and_the_original_scope():
    chunks = [{"body": b"[1,", "more_body": True}, {"body": b"2]"}]

    async def receive():
        return chunks.pop(0)

    async def app(scope, receive, send):
        scope["headers"].append((b"seen", b"yes"))
        body = (await receive())["body"] + (await receive())["body"]
        await send({"type": "http.response.start", "status": 200 + len(scope["headers"])})
        await send({"type": "http.response.body", "body": body})

    async def serve():
        scope = {"headers": []}
        receive_again, resend = await keep_asgi(app, scope, receive)
        await app(scope, receive_again, asyncio.Queue().put)
        return [await resend(), await resend()]

    assert asyncio.run(serve()) == [{"statusCode": 201, "body": [1, 2], "headers": {}}] * 2


@pytest.mark.parametrize(
    ("operation", "status", "body", "headers", "is_dropped"),
    [
        ("Scan", 200, [], {}, True),
        ("Scan", 200, [], {"next": json.dumps({"id": "a"})}, False),
        ("BatchWriteItem", 204, None, {}, True),
        ("BatchWriteItem", 200, {"failed": 1}, {}, False),
        ("BatchWriteItem", 503, None, {}, False),
    ],
)
def test_rest_is_dropped_if_the_http_response_does_not_mention_it(operation, status, body, headers, is_dropped):
    rest, uses = {"id": "a"}, {Use.CHECKED_REST}
    response = {"Count": 0, "LastEvaluatedKey": rest, "UnprocessedItems": rest}
    examine_http_response(response, operation, uses, {"statusCode": status, "body": body, "headers": headers})
    assert (Use.DROPPED_REST in uses) is is_dropped


@pytest.mark.parametrize(("encoding", "module"), [("gzip", gzip), ("deflate", zlib), ("zstd", zstd)])
def test_compressed_response_is_read_as_a_client_reads_it(encoding, module):
    response = Response(200, [("Content-Encoding", encoding)], [module.compress(b'{"next": "a"}')])
    assert response.as_result()["body"] == {"next": "a"}
