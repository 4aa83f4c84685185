"""Object stores: the contract that FolderStore and S3Store share, their failures, and their settings."""

import os
import random
import socket
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from property_tests import examples
from s3_server import ACCESS_KEY_ID, LocalS3, Response, error_response

from cli.init import init
from local.data_dir.folder import ClusterFolder
from services.archive.folder_store import PARTIAL_PREFIX, FolderStore
from services.archive.locations import open_store, stores_of
from services.archive.s3_store import S3Server, S3Store
from services.archive.stores import (
    BadName,
    BucketMissing,
    BucketOptions,
    ObjectMissing,
    ObjectStore,
    StoreRefused,
    Stores,
    StoreUnavailable,
)
from testbed.harness.settings import settings_text
from topology.settings.archive import S3Settings
from topology.settings.loader import SettingsError, load_settings

pytestmark = pytest.mark.integration

LARGE = random.Random(1).randbytes(1_000_000)


@pytest.fixture
def s3() -> Iterator[LocalS3]:
    with LocalS3("bucket") as server:
        yield server


def store_on(s3: LocalS3, url: str = "s3://bucket/some/prefix/", **settings: str) -> ObjectStore:
    return open_store(url, S3Settings(**s3.settings | settings), Path())


@pytest.fixture(scope="module")
def shared_s3() -> Iterator[tuple[LocalS3, ObjectStore]]:
    """A server and a store on it. Creating the store's client costs more than most tests do."""
    with LocalS3("bucket") as server:
        yield server, store_on(server)


@pytest.fixture(params=["folder", "s3"])
def store(request: pytest.FixtureRequest, tmp_path: Path) -> ObjectStore:
    if request.param == "folder":
        return FolderStore(tmp_path / "new" / "store")
    server, shared = request.getfixturevalue("shared_s3")
    server.buckets["bucket"].clear()
    return shared


def names(store: ObjectStore, prefix: str = "") -> list[str]:
    return sorted(entry.name for entry in store.list(prefix))


def assert_unavailable(store: ObjectStore, reason: str) -> None:
    for operation in (store.get, store.delete, lambda name: store.put(name, b""), lambda name: names(store, name)):
        with pytest.raises(StoreUnavailable, match=reason):
            operation("a/b")


class TestContract:
    def test_object_can_be_created_replaced_and_deleted(self, store: ObjectStore) -> None:
        assert names(store) == []
        store.delete("a/b")
        for data in (LARGE, b"", b"x"):
            store.put("a/b", data)
            assert store.get("a/b") == data
            assert list(store.list("")) == [("a/b", len(data))]
        store.delete("a/b")
        assert names(store) == []

    def test_parent_or_child_path_of_an_object_is_reported_as_missing(self, store: ObjectStore) -> None:
        store.put("a/b", b"x")
        for name in ("a", "a/b/c", "other"):
            store.delete(name)
            for read in (store.get, store.open):
                with pytest.raises(ObjectMissing):
                    read(name)
        assert names(store) == ["a/b"]

    def test_list_matches_the_prefix_as_a_string_not_as_a_path(self, store: ObjectStore) -> None:
        all_names = ["a/b/c", "a-b", "a.b", "a0", "a/b.c", "a/bc", "B", "ü/😀", "x y+%2F&<>?#=", ".hidden"]
        for name in all_names:
            store.put(name, name.encode())
        for prefix in ("", "a", "a/", "a/b", "a/b/", "a/b/c", "a0/", "ü", "x y+", ".h", "none/"):
            assert names(store, prefix) == sorted(name for name in all_names if name.startswith(prefix))
        assert [store.get(name).decode() for name in all_names] == all_names

    def test_opened_object_returns_exactly_the_requested_bytes(self, store: ObjectStore) -> None:
        store.put("a", b"line\n" + LARGE)
        with store.open("a") as stream:
            assert not stream.seekable()
            assert stream.readline() == b"line\n"
            assert stream.read(300_000) == LARGE[:300_000]
            assert stream.read() == LARGE[300_000:]
            assert stream.read(1) == b""

    def test_invalid_and_path_traversal_names_are_refused(self, store: ObjectStore) -> None:
        for name in ("", "..", "../a", "a/../../b", "./a", "a/", "a\0", "\ud800", "a/" * 600 + "a"):
            for operation in (store.get, store.delete, lambda name: store.put(name, b"")):
                with pytest.raises(BadName):
                    operation(name)
        with pytest.raises(BadName):
            names(store, "../")

    def test_concurrent_puts_and_deletes_never_expose_a_partial_object(self, store: ObjectStore) -> None:
        def work(number: int) -> None:
            store.put("shared", bytes([number]) * 50_000)
            store.put(f"a/b/{number}", b"")
            assert f"a/b/{number}" in names(store, "a")
            store.delete(f"a/b/{number}")
            data = store.get("shared")
            assert data == data[:1] * 50_000

        # S3 has no directories that could race, and its requests cost far more.
        rounds = 40 if isinstance(store, FolderStore) else examples(40)
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(work, range(rounds)))
        assert names(store) == ["shared"]


def test_folder_store_removes_empty_directories_and_stale_partial_files(tmp_path: Path) -> None:
    store, stale, fresh = FolderStore(tmp_path), tmp_path / f"{PARTIAL_PREFIX}1", tmp_path / f"{PARTIAL_PREFIX}2"
    stale.touch()
    fresh.touch()
    os.utime(stale, (0, 0))
    assert names(store) == []
    store.put("a/b/c", b"")
    store.delete("a/b/c")
    assert list(tmp_path.iterdir()) == [fresh]


def test_folder_store_refuses_object_names_that_are_not_usable_file_paths(tmp_path: Path) -> None:
    store = FolderStore(tmp_path / "store")
    store.put("a/b", b"")
    for name in (str(tmp_path / "outside"), "a//b", "x" * 256, "a", "a/b/c", "a/b/c/d", PARTIAL_PREFIX):
        with pytest.raises(BadName):
            store.put(name, b"")
    assert sorted(path.name for path in tmp_path.rglob("*")) == ["a", "b", "store"]


def test_folder_store_follows_symlinks_and_ignores_special_files(tmp_path: Path) -> None:
    store = FolderStore(tmp_path)
    store.put("a/b", b"x")
    for name, target in (("link", "a/b"), ("a/circle", ".."), ("broken", "none"), ("self", "self")):
        (tmp_path / name).symlink_to(target)
    os.mkfifo(tmp_path / "pipe")
    assert list(store.list("")) == [("a/b", 1), ("link", 1)]
    with pytest.raises(ObjectMissing):
        store.get("pipe")


def test_missing_store_directory_raises_unavailable_instead_of_appearing_empty(tmp_path: Path) -> None:
    root = tmp_path / "store"
    store = FolderStore(root)
    store.put("a/b", b"x")
    away = root.rename(tmp_path / "away")
    assert_unavailable(store, "No such file")
    root.touch()
    assert_unavailable(FolderStore(root), "Not a directory")
    root.unlink()
    away.rename(root)
    assert store.get("a/b") == b"x"


def test_failing_s3_server_raises_unavailable_instead_of_appearing_empty(s3: LocalS3) -> None:
    store = store_on(s3)
    store.put("a/b", b"x")
    assert s3.buckets == {"bucket": {"some/prefix/a/b": b"x"}}
    assert_unavailable(store_on(s3, access_key_id="wrong"), "InvalidAccessKeyId")
    assert_unavailable(store_on(s3, "s3://other"), "NoSuchBucket")
    s3.is_on = False
    assert_unavailable(store, "cannot be reached")
    s3.is_on = True
    for response in (error_response(507, "Full"), Response(404, b"<html>no</html>")):
        s3.forced_response = response
        assert_unavailable(store, "rejected the request")
    s3.forced_response = Response(200, b"<html></html>", (("Content-Type", "text/html"), ("ETag", '"page"')))
    assert_unavailable(store, "did not send a valid S3 response")
    s3.forced_response = Response(200)
    for operation in (store.get, lambda name: store.put(name, b"")):
        with pytest.raises(StoreUnavailable, match="did not send a valid S3 response"):
            operation("a/b")
    s3.forced_response = None
    assert store.get("a/b") == b"x"


def test_empty_s3_response_with_an_html_content_type_is_accepted(s3: LocalS3) -> None:
    store, headers = store_on(s3), (("Content-Type", "text/html"), ("ETag", '"a"'), ("x-amzn-requestid", "1"))
    s3.forced_response = Response(200, b"", headers)
    store.put("a/b", b"x")
    store.delete("a/b")
    s3.forced_response = Response(200, b"<html></html>", headers)
    assert_unavailable(store, "did not send a valid S3 response")


def test_permanent_s3_errors_are_distinguished_from_outages(s3: LocalS3) -> None:
    store = store_on(s3)
    for response, code in (
        (error_response(403, "AccessDenied"), "AccessDenied"),
        (error_response(403, "InvalidObjectState"), "InvalidObjectState"),
        (error_response(400, "KMS.NotFoundException"), "KMS.NotFoundException"),
        (error_response(404, "NoSuchBucket"), "NoSuchBucket"),
        (Response(403, b"<html>forbidden</html>"), "AccessDenied"),
        (Response(404, b"<html>no backend</html>"), None),
        (error_response(400, "ExpiredToken"), None),
        (error_response(507, "Full"), None),
    ):
        s3.forced_response = response
        with pytest.raises(StoreUnavailable) as raised:
            store.get("a")
        assert (raised.value.code if isinstance(raised.value, StoreRefused) else None) == code


def test_bucket_owner_and_encryption_options_are_sent_as_headers(tmp_path: Path, s3: LocalS3) -> None:
    bucket = stores_with(tmp_path, s3=s3.settings).bucket("bucket", BucketOptions("123456789012", "aws:kms", "alias/a"))
    bucket.put("a", b"x")
    sent = s3.last_headers
    assert sent["PUT"]["x-amz-server-side-encryption"] == "aws:kms"
    assert sent["PUT"]["x-amz-server-side-encryption-aws-kms-key-id"] == "alias/a"
    for read in (bucket.get, lambda prefix: names(bucket, prefix)):
        assert read("a")
        assert {sent[method]["x-amz-expected-bucket-owner"] for method in ("PUT", "GET")} == {"123456789012"}


def test_bucket_that_does_not_encrypt_refuses_encryption(tmp_path: Path, s3: LocalS3) -> None:
    options = BucketOptions(encryption="AES256")
    with pytest.raises(StoreRefused, match="directories"):
        stores_with(tmp_path).bucket("bucket", options, create=True)
    bucket = stores_with(tmp_path, s3=s3.settings).bucket("bucket", options)
    s3.forced_response = Response(200, headers=(("ETag", '"1"'),))
    with pytest.raises(StoreRefused, match="did not encrypt"):
        bucket.put("a", b"x")


def test_s3_store_uses_the_aws_credential_chain_when_configured_to(
    s3: LocalS3, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    for name in ("AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE", "BOTO_CONFIG"):
        monkeypatch.setenv(name, str(tmp_path / name))
    store = open_store("s3://bucket", S3Settings(endpoint=s3.settings["endpoint"], credential_chain=True), Path())
    with pytest.raises(StoreRefused, match="no usable credentials"):
        names(store)
    profile = f"[default]\naws_access_key_id={ACCESS_KEY_ID}\naws_secret_access_key=s\naws_session_token=token\n"
    (tmp_path / "AWS_SHARED_CREDENTIALS_FILE").write_text(profile)
    assert names(store) == []
    assert s3.last_headers["GET"]["x-amz-security-token"] == "token"


def test_optional_s3_settings_are_validated_and_not_saved_when_unset() -> None:
    assert not {"credential_chain", "import_encoding"} & S3Settings().model_dump(mode="json").keys()
    assert S3Settings(import_encoding="cp1252").model_dump(mode="json")["import_encoding"] == "cp1252"
    for wrong in ({"import_encoding": "base64"}, {"credential_chain": True, "access_key_id": "key"}):
        with pytest.raises(SettingsError, match=next(iter(wrong))):
            load_settings(settings_file_with(s3=wrong), "cluster.yaml")


def test_request_to_an_unresponsive_server_times_out() -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        server = S3Server(S3Settings(endpoint=f"http://127.0.0.1:{silent.getsockname()[1]}"), read_timeout_s=0.05)
        with pytest.raises(StoreUnavailable, match="timeout"):
            S3Store(server, "bucket").get("a")


def test_interrupted_download_resumes_unless_the_object_changed(s3: LocalS3) -> None:
    store = store_on(s3)
    store.put("a", LARGE)
    s3.sent_bytes_max = 300_001
    assert store.get("a") == LARGE
    with store.open("a") as stream:
        store.put("a", LARGE[::-1])
        with pytest.raises(StoreUnavailable):
            stream.read()


def test_s3_store_ignores_the_environment(s3: LocalS3, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "config").write_text("not a configuration")
    with LocalS3() as other:
        for name in ("AWS_ENDPOINT_URL", "AWS_EC2_METADATA_SERVICE_ENDPOINT", "http_proxy"):
            monkeypatch.setenv(name, other.settings["endpoint"])
        for name in ("AWS_PROFILE", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_DEFAULTS_MODE", "no_proxy"):
            monkeypatch.setenv(name, "wrong")
        monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))
        assert names(store_on(s3)) == []


def test_opening_an_s3_store_does_not_import_botocore() -> None:
    program = "import sys; from services.archive.locations import *; open_store('s3://a', S3Settings(), Path())"
    subprocess.run([sys.executable, "-c", f"{program}; assert 'botocore' not in sys.modules"], check=True)


def settings_file_with(**sections: Any) -> str:
    return settings_text(nodes=3, routers=1, overrides=sections, data_folders={})


def stores_with(folder: Path, **sections: Any) -> Stores:
    return stores_of(load_settings(settings_file_with(**sections), "cluster.yaml"), folder)


@pytest.mark.parametrize(("total_mib", "reserve_mib", "small_mib"), [(100, 20, 10), (500_000, 1024, 32)])
def test_local_stores_refuse_writes_when_free_disk_space_is_too_low(
    tmp_path: Path, total_mib: int, reserve_mib: int, small_mib: int
) -> None:
    settings, large = load_settings(settings_file_with(), "cluster.yaml"), bytes(1 << 20)
    stores = stores_of(settings, tmp_path, lambda _: (total_mib << 20, 0, free_mib << 20))
    for store in (stores.archive, stores.bucket("exports", create=True)):
        free_mib = small_mib
        with pytest.raises(StoreUnavailable, match=f"has {free_mib} MiB free and needs at least {free_mib + 1} MiB"):
            store.put("small", b"x")
        free_mib += 1
        store.put("small", b"x")
        free_mib = reserve_mib
        with pytest.raises(StoreUnavailable, match=f"the disk of {store} has {free_mib} MiB free"):
            store.put("large", large)
        assert names(store) == ["small"]
        store.delete("small")
        free_mib += 1
        store.put("large", large)


def test_buckets_are_stored_in_the_data_directory_by_default(tmp_path: Path) -> None:
    stores = stores_with(tmp_path)
    with pytest.raises(BucketMissing):
        stores.bucket("exports")
    for name in ("", "..", "a/b"):
        with pytest.raises(BadName):
            stores.bucket(name, create=True)
    assert list(tmp_path.iterdir()) == []
    stores.bucket("exports", create=True).put("a", b"")
    stores.archive.put("b", b"")
    assert names(FolderStore(tmp_path)) == ["archive/b", "buckets/exports/a"]


def test_missing_bucket_is_never_created_on_an_s3_server(tmp_path: Path, s3: LocalS3) -> None:
    stores = stores_with(tmp_path, s3=s3.settings, archive={"url": "s3://bucket"})
    stores.archive.put("a", b"x")
    s3.buckets["bucket"]["shown-as-a-folder/"] = b""
    assert names(stores.bucket("bucket")) == ["a"]
    with pytest.raises(BucketMissing):
        stores.bucket("other", create=True)


@pytest.mark.parametrize("url", ["s3://", "s3://a/../b", "ftp://a", "s3://without-an-endpoint"])
def test_invalid_archive_url_is_refused(url: str, tmp_path: Path) -> None:
    with pytest.raises(SettingsError, match=r"archive\.url"):
        stores_with(tmp_path, archive={"url": url})


def test_init_makes_store_paths_absolute_and_omits_unused_settings_sections(tmp_path: Path) -> None:
    config, folder = tmp_path / "cluster.yaml", ClusterFolder(tmp_path / "data")
    config.write_text(settings_file_with())
    init(config, folder.path)
    assert not {"archive:", "s3:"} & set(folder.settings_path.read_text().splitlines())
    config.write_text(settings_file_with(archive={"url": "kept"}, s3={"buckets_folder": "~/buckets"}))
    init(config, folder.path)
    assert str(stores_of(folder.settings(), folder.path).archive) == str(tmp_path / "kept")
    assert folder.settings().s3.buckets_folder == str(Path.home() / "buckets")


def test_archive_on_an_unmounted_disk_is_not_recreated_after_a_restart(tmp_path: Path) -> None:
    settings = load_settings(settings_file_with(archive={"url": str(tmp_path / "disk" / "archive")}), "cluster.yaml")
    stores_of(settings, tmp_path).archive.put("a", b"1")
    (tmp_path / "disk").rename(tmp_path / "unmounted")
    with pytest.raises(StoreUnavailable):
        stores_of(settings, tmp_path).archive.put("b", b"2")
