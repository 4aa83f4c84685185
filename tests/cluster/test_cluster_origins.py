"""Web pages of other sites against every port of an open cluster, by hand and in a real browser."""

import http.client
import http.server
import os
import shutil
import subprocess
import threading
from contextlib import closing

import pytest
from table_builder import create_table

from testbed.harness.settings import HOST

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(180)]

PAGE = """<body><script>
fetch("%s", { method: "POST", body: "{}", headers: {
  "X-Amz-Target": "DynamoDB_20120810.ListTables",
  "Content-Type": "application/x-amz-json-1.0",
  Authorization: "AWS4-HMAC-SHA256 Credential=x/20270101/us-east-1/dynamodb/aws4_request",
} }).then((response) => response.text(), () => "blocked").then((text) => document.body.replaceChildren(text));
</script>"""


@pytest.fixture(scope="module")
def cluster(make_cluster):
    overrides = {"partitions": {"count": 1}, "security": {"allowed_origins": ["listed.example"]}}
    cluster = make_cluster(dax=1, overrides=overrides)
    create_table(cluster.dynamodb(retries=True), "Notes", "id")
    return cluster


def get(port, path, origin):
    with closing(http.client.HTTPConnection(HOST, port, timeout=30)) as connection:
        connection.request("GET", path, headers={"Origin": origin})
        response = connection.getresponse()
        return response.status, b"security.allowed_origins" in response.read()


@pytest.mark.fast
def test_every_http_port_refuses_a_page_that_is_neither_local_nor_listed(cluster):
    router, node, cache_node = cluster.settings.routers[0], cluster.settings.nodes[0], cluster.settings.dax.nodes[0]
    targets = [(router.http_port, "/"), (router.metrics_port, "/")]
    targets += [(member.metrics_port, "/metrics") for member in (router, node, cache_node)]
    for port, path in targets:
        assert get(port, path, "https://news.example") == (403, True), (port, path)
        assert get(port, path, "https://listed.example") == (200, False), (port, path)
        assert get(port, path, "http://localhost:3000") == (200, False), (port, path)
    assert get(router.metrics_port, "/api/token", "https://listed.example") == (403, False)
    assert "news.example" in next(one for one in cluster.log_events("r1") if one["event"] == "origin_refused")["reason"]


@pytest.mark.rotating("runtime/origins.py", "router/http")
@pytest.mark.parametrize(
    ("host", "text"), [("localhost", '["Notes"]'), ("listed.example", '["Notes"]'), ("news.example", "blocked")]
)
def test_browser_lets_only_local_and_listed_pages_call_the_endpoint(cluster, tmp_path, host, text):
    browser = shutil.which("chromium") or pytest.skip("chromium is not installed")

    class Site(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.wfile.write(f"HTTP/1.0 200 OK\r\nContent-Type: text/html\r\n\r\n{PAGE % cluster.endpoint()}".encode())

    with http.server.ThreadingHTTPServer((HOST, 0), Site) as site:
        threading.Thread(target=site.serve_forever, daemon=True).start()
        options = ["--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--no-proxy-server"]
        options += ["--disable-background-networking", "--disable-component-update", "--disable-sync"]
        options += [f"--host-resolver-rules=MAP {host} {HOST}, MAP * ~NOTFOUND, EXCLUDE {HOST}"]
        options += [f"--user-data-dir={tmp_path}", "--virtual-time-budget=30000", "--dump-dom"]
        options += ["--no-sandbox"] if os.geteuid() == 0 else []
        try:
            shown = subprocess.run(
                [browser, *options, f"http://{host}:{site.server_port}/"], capture_output=True, text=True, check=True
            )
        finally:
            site.shutdown()
    assert text in shown.stdout
    assert "<script>" not in shown.stdout
