"""A secure cluster's secrets are outside its data directory, wherever that is moved or copied."""

import itertools
import os
import re
import shutil
import stat
from collections.abc import Iterator
from pathlib import Path

import pytest
from in_process_cli import run_trizone

from local.base.errors import CommandError
from local.data_dir.folder import ClusterFolder
from local.security.certificates import issue_link_client
from local.security.credentials import ca_file_of, credentials_of, read_accounts
from local.security.secrets_directory import advance, move_files
from local.settings.ports import PortClaims
from local.start import plans
from local.start.options import FREE_PORT, StartOptions
from runtime.fault_token import read_token
from runtime.secrets_record import Stage
from server.cluster_files import load_cluster
from services.triggers.names import Names
from topology.settings.secret_values import HIDDEN

pytestmark = pytest.mark.integration

SETTINGS = """
fault_injection: {enabled: true}
kinesis: {secret_access_key: secret-of-kinesis}
functions: [{name: f, target: "f.py:handler", env: {KEY: secret-of-f}}]
"""
ADDED_FUNCTION = '{"name": "g", "target": "g.py:handler", "env": {"KEY": "secret-of-g"}}'
REGIONS = "us-east-1,us-west-1"


def prepare(data: Path, settings: str | None = None, **options: object) -> str:
    """Do what `trizone up` does before it starts processes, and return what it prints."""
    config = data / "cluster.yaml" if settings is None else data.with_name("settings.yaml")
    if settings is not None:
        config.write_text(settings)
    data.mkdir(exist_ok=True)
    root, start = ClusterFolder(data), StartOptions(config=config, http_port=FREE_PORT, **options)
    lines: list[str] = []
    with PortClaims() as claims:
        plans.record_plan(root, plans.plan_for(root, start), start, claims, lines.append)
    return "\n".join(lines)


def prepare_as_the_previous_release(data: Path, **options: object) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(plans, "with_secrets_outside", lambda _root, wanted, _echo, is_stopped: wanted)
        prepare(data, SETTINGS, secure=True, **options)
    first = ClusterFolder(data).first_cluster()
    issue_link_client(Path(first.settings().security.certificates), "corp", "billing")
    (first.path / "functions").mkdir()
    (first.path / "functions/g.json").write_text(ADDED_FUNCTION)


def secrets_of(data: Path) -> set[str]:
    """The secrets that the processes of the cluster would use."""
    found = set()
    for folder in ClusterFolder(data).regions().values() or [ClusterFolder(data)]:
        settings, _ = load_cluster(folder.settings_path)
        names, accounts = Names(settings, folder.path), read_accounts(settings)
        functions = ["f", *(path.stem for path in folder.path.glob("functions/*"))]
        found |= {names.function(name).env["KEY"] for name in functions}
        found |= {credentials_of(settings).secret, accounts.session_secret, read_token(folder.path)}
        found |= {settings.kinesis.secret_access_key, settings.regions.token}
        found |= {key.read_text().splitlines()[1] for key in Path(settings.security.certificates).rglob("*.key")}
    assert HIDDEN not in found
    return found - {""}


def contents(directory: Path) -> dict[Path, bytes]:
    """Every file that a copy would include, even one that follows links."""
    paths = (home / name for home, _, names in directory.walk(follow_symlinks=True) for name in names)
    return {path: path.read_bytes() for path in paths}


def leaks(data: Path, secrets: set[str]) -> list[Path]:
    pattern = re.compile("|".join(map(re.escape, [*secrets, "PRIVATE KEY"])).encode())
    return [path for path, content in contents(data).items() if pattern.search(content)]


@pytest.fixture
def data(tmp_path: Path) -> Path:
    return tmp_path / "data"


@pytest.mark.parametrize("options", [{}, {"regions": REGIONS}, {"dax": True}], ids=["plain", "regions", "dax"])
def test_new_secure_cluster_has_no_secret_in_its_data_directory(data: Path, options: dict[str, object]) -> None:
    prepare(data, SETTINGS, secure=True, **options)
    secrets, outside = secrets_of(data), data.with_name("data.secrets")
    assert leaks(data, secrets) == []
    assert (stat.S_IMODE(outside.stat().st_mode), (outside / ".gitignore").read_text()) == (0o700, "*\n")
    bundle = ca_file_of(ClusterFolder(data).first_cluster().settings())
    assert (bundle, bundle.is_symlink()) == (data / "security/certificates/ca.pem", False)
    assert (prepare(data), secrets_of(data), leaks(data, secrets)) == ("", secrets, [])


@pytest.mark.slow
@pytest.mark.parametrize("options", [{}, {"regions": REGIONS}], ids=["plain", "regions"])
def test_existing_secrets_move_out_unchanged_at_the_next_start(data: Path, options: dict[str, object]) -> None:
    prepare_as_the_previous_release(data, **options)
    secrets, bundle = secrets_of(data), (data / "security/certificates/ca.pem").read_text()
    assert "moved the access file" in prepare(data)
    assert (secrets_of(data), leaks(data, secrets)) == (secrets, [])
    assert contents(data / "security") == {data / "security/certificates/ca.pem": bundle.encode()}


@pytest.mark.slow
def test_move_that_is_interrupted_at_any_write_is_completed_by_the_next_start(tmp_path: Path) -> None:
    replace = os.replace
    for writes in itertools.count():
        data = tmp_path / str(writes)
        prepare_as_the_previous_release(data)
        secrets, countdown = secrets_of(data), iter(range(writes))

        def replace_until_the_crash(source: Path, target: Path, countdown: Iterator[int] = countdown) -> None:
            if next(countdown, None) is None:
                raise KeyboardInterrupt
            replace(source, target)

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(os, "replace", replace_until_the_crash)
            try:
                prepare(data)
                break
            except KeyboardInterrupt:
                pass
        prepare(data)
        assert (secrets_of(data), leaks(data, secrets)) == (secrets, []), writes
    assert writes > 20


@pytest.mark.slow
def test_rolling_upgrade_keeps_old_paths_until_all_regions_have_restarted_and_tokens_until_finish(data: Path) -> None:
    prepare_as_the_previous_release(data, regions=REGIONS)
    root, secrets, files = ClusterFolder(data), secrets_of(data), contents(data / "security")
    east, west = root.regions().values()
    move_files(root, east.settings(), print)
    advance(east, Stage.RESTARTED)
    advance(west, Stage.COMPLETE)
    assert contents(data / "security") == files
    advance(west, Stage.RESTARTED)
    assert leaks(data / "security", secrets) == []
    assert {"cluster.yaml", "fault-token"} == {path.name for path in leaks(west.path, secrets)}
    for region in (east, west):
        advance(region, Stage.COMPLETE)
    assert (secrets_of(data), leaks(data, secrets)) == (secrets, [])


@pytest.mark.slow
@pytest.mark.parametrize("is_original_in_place", [True, False])
def test_copy_gets_its_own_credentials_and_leaves_the_originals_alone(data: Path, is_original_in_place: bool) -> None:
    prepare(data, SETTINGS, secure=True)
    secrets, files = secrets_of(data), contents(data.with_name("data.secrets"))
    copy = shutil.copytree(data, data.with_name("copy"))
    assert run_trizone("env", "--data", copy).code != 0
    assert run_trizone("certs", "renew", "--new-key", "--data", copy).code != 0
    with pytest.raises(CommandError, match="no usable fault token"):
        ClusterFolder(copy).fault_token()
    away = data if is_original_in_place else data.rename(data.with_name("unmounted"))
    assert f"belong to {data}" in prepare(copy, SETTINGS)
    away.rename(data)
    assert secrets_of(copy) & secrets == {"secret-of-kinesis", "secret-of-f"}
    assert contents(data.with_name("data.secrets")) == files
    assert files[data.with_name("data.secrets") / "certificates/ca.pem"] not in b"".join(contents(copy).values())


@pytest.mark.slow
def test_copy_from_the_previous_release_does_not_rotate_the_keys_of_its_original(data: Path) -> None:
    prepare_as_the_previous_release(data)
    (data / "lock").touch()
    files, copy = contents(data), shutil.copytree(data, data.with_name("copy"))
    assert run_trizone("certs", "renew", "--new-key", "--data", copy).code == 0
    prepare(copy)
    assert (contents(data), leaks(copy, secrets_of(copy))) == (files, [])


@pytest.mark.slow
def test_renamed_directory_keeps_its_secrets_even_if_a_new_cluster_has_taken_its_place(data: Path) -> None:
    prepare(data, SETTINGS, secure=True)
    secrets, renamed = secrets_of(data), data.rename(data.with_name("renamed"))
    assert "another cluster" in prepare(data, SETTINGS, secure=True)
    prepare(renamed)
    assert secrets_of(renamed) == secrets
    assert secrets_of(data) & secrets == {"secret-of-kinesis", "secret-of-f"}


@pytest.mark.slow
def test_renamed_directory_leaves_the_secrets_to_the_copy_that_was_restored_in_its_place(data: Path) -> None:
    prepare(data, SETTINGS, secure=True)
    secrets, backup = secrets_of(data), shutil.copytree(data, data.with_name("backup"))
    damaged = data.rename(data.with_name("damaged"))
    prepare(backup.rename(data))
    prepare(damaged, SETTINGS)
    assert secrets_of(data) == secrets


@pytest.mark.slow
def test_cluster_that_has_lost_its_record_keeps_the_secrets_that_its_settings_name(data: Path) -> None:
    prepare(data, SETTINGS, secure=True, regions=REGIONS)
    secrets = secrets_of(data)
    for record in list(data.rglob("secrets.json")):
        record.unlink()
    assert (prepare(data), secrets_of(data), leaks(data, secrets)) == ("", secrets, [])


@pytest.mark.slow
def test_directory_that_is_moved_together_with_its_secrets_keeps_them(tmp_path: Path) -> None:
    (tmp_path / "old").mkdir()
    prepare(tmp_path / "old/data", SETTINGS, secure=True, regions=REGIONS)
    secrets = secrets_of(tmp_path / "old/data")
    shutil.copytree(tmp_path / "old", tmp_path / "new", symlinks=True)
    shutil.rmtree(tmp_path / "old")
    assert (prepare(tmp_path / "new/data"), secrets_of(tmp_path / "new/data")) == ("", secrets)


@pytest.mark.slow
def test_cluster_whose_secrets_are_lost_starts_with_new_ones_and_says_so(data: Path) -> None:
    prepare(data, SETTINGS, secure=True, regions=REGIONS)
    first = ClusterFolder(data).first_cluster()
    secrets, cluster_id = secrets_of(data), first.cluster_id()
    shutil.rmtree(data.with_name("data.secrets"))
    said = prepare(data)
    assert "are missing" in said
    assert "functions.f.env.KEY, kinesis.secret_access_key" in said
    assert {credentials_of(first.settings()).secret, first.settings().regions.token}.isdisjoint({*secrets, HIDDEN})
    assert first.cluster_id() == cluster_id
    with pytest.raises(LookupError, match="variables of f are missing"):
        Names(first.settings(), first.path).function("f")


def test_secrets_of_a_mount_point_are_beside_the_root_key(data: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Path, "is_mount", lambda path: path == data)
    prepare(data, f"security: {{root_key_file: {data.with_name('keys') / 'root.key'}}}", secure=True)
    assert Path(ClusterFolder(data).settings().security.access_file).is_relative_to(data.with_name("keys"))


@pytest.mark.slow
def test_access_file_that_reappears_at_its_old_path_is_kept_but_replaces_nothing(data: Path) -> None:
    prepare(data, SETTINGS, secure=True)
    secrets = secrets_of(data)
    (data / "security/access.yaml").write_text("users: {}")
    assert "is not used" in prepare(data)
    assert secrets_of(data) == secrets
    assert [path.read_text() for path in data.parent.glob("data.secrets/access.yaml.*")] == ["users: {}"]


@pytest.mark.slow
def test_security_directory_that_the_user_has_linked_elsewhere_is_left_alone(data: Path) -> None:
    prepare_as_the_previous_release(data)
    elsewhere = (data / "security").rename(data.with_name("elsewhere"))
    (data / "security").symlink_to(elsewhere)
    secrets, files = secrets_of(data), contents(elsewhere)
    prepare(data)
    assert (secrets_of(data), contents(elsewhere)) == (secrets, files)


def test_settings_that_put_a_secret_into_the_data_directory_are_refused(data: Path) -> None:
    with pytest.raises(CommandError, match=r"security\.certificates is inside the data directory"):
        prepare(data, "security: {certificates: data/tls}", secure=True)


def test_init_keeps_the_secrets_outside(data: Path) -> None:
    data.with_name("settings.yaml").write_text(SETTINGS)
    assert run_trizone("init", "--secure", "--config", data.with_name("settings.yaml"), "--data", data).code == 0
    assert leaks(data, secrets_of(data)) == []
