"""Which web pages may call a cluster."""

import pytest

from runtime.origins import is_pattern, refusal
from topology.settings.security import SecuritySettings

pytestmark = pytest.mark.unit


@pytest.mark.parametrize(
    "origin",
    [
        *(None, "http://localhost:3000", "https://shop.localhost", "http://127.0.0.2", "http://[::1]:5173"),
        *("http://0.0.0.0:8080", "file://", "app://.", "tauri://localhost", "vscode-webview://abc"),
    ],
)
def test_local_pages_and_desktop_programs_are_allowed(origin):
    assert refusal(origin, ()) is None


@pytest.mark.parametrize(
    "origin",
    [
        *("https://news.example", "null", "", "http://[", "http://localhost.example", "http://127.0.0.1.example"),
        *("http://notlocalhost", "http://192.0.2.1:3000", "ipfs://site", "HTTPS://news.example"),
    ],
)
def test_other_pages_are_refused_with_the_name_of_the_setting(origin):
    assert "security.allowed_origins" in refusal(origin, ("https://app.example",))
    assert refusal(origin, ("*",)) is None or origin == "http://["


@pytest.mark.parametrize(
    ("pattern", "allowed", "refused"),
    [
        ("https://App.example/", "https://app.example", "http://app.example"),
        ("https://app.example:443", "https://app.example", "https://app.example:8443"),
        ("app.example", "http://app.example:3000", "https://app.example.org"),
        ("app.example:3000", "https://app.example:3000", "https://app.example"),
        ("*.app.example", "https://a.b.app.example", "https://myapp.example"),
        ("http://[2001:db8::1]:*", "http://[2001:db8::1]:81", "http://2:81"),
        ("null", "null", "https://news.example"),
    ],
)
def test_listed_origin_or_host_allows_only_what_it_names(pattern, allowed, refused):
    assert is_pattern(pattern)
    assert refusal(allowed, (pattern,)) is None
    assert refusal(refused, (pattern,)) is not None


@pytest.mark.parametrize("text", ["", "https://", "https://app.example/login", "a b", "a,b"])
def test_text_that_could_match_no_origin_is_not_a_pattern(text):
    assert not is_pattern(text)


def test_access_file_allows_every_origin_unless_some_are_listed():
    assert SecuritySettings().origins == ()
    assert SecuritySettings(access_file="access.yaml").origins == ("*",)
    assert SecuritySettings(access_file="access.yaml", allowed_origins=("a.example",)).origins == ("a.example",)
