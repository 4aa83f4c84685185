"""`make release`: all packages have one version, problems are reported early, and no partial result is left."""

import re
import shutil
import subprocess
from hashlib import sha256
from importlib.metadata import version
from pathlib import Path
from zipfile import ZipFile

import pytest

from scripts.release.__main__ import main, staged
from scripts.release.checks import VERSION_LINES, ReleaseError, check_image_sources, check_wheel, release_version

pytestmark = [pytest.mark.integration, pytest.mark.slow]

ROOT = Path(__file__).parents[2]
VERSION = version("trizone-server")
MANIFESTS = {"pyproject.toml", *(name for name, _ in VERSION_LINES)}


def write(path: Path, text: str = "") -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def commit(tree: Path) -> None:
    git = ["git", "-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=false"]
    for arguments in (["init"], ["add", "."], ["commit", "--message", "test"]):
        subprocess.run([*git, *arguments], cwd=tree, check=True, capture_output=True)


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    for name in (*MANIFESTS, ".gitignore", "cluster.yaml", "requirements.lock"):
        write(tmp_path / "tree" / name, (ROOT / name).read_text())
    return tmp_path / "tree"


def test_every_package_has_the_same_version() -> None:
    assert release_version(ROOT, f"v{VERSION}") == VERSION


def test_no_package_claims_a_licence_unless_the_repository_has_one() -> None:
    claim = re.compile(r'^\W*(artifacthub\.io/)?license[\w.-]*"? ?[:=]', re.IGNORECASE | re.MULTILINE)
    assert any(ROOT.glob("LICEN[CS]E*")) or not [name for name in MANIFESTS if claim.search((ROOT / name).read_text())]


@pytest.mark.parametrize(("name", "start"), VERSION_LINES)
def test_release_fails_if_a_file_has_a_mismatched_version_number(tree: Path, name: str, start: str) -> None:
    write(tree / name, re.sub(rf'(?m)^{start} "?{VERSION}', r"\g<0>1", (tree / name).read_text()))
    with pytest.raises(ReleaseError, match=f'but {name} has `{start.strip()} "?{VERSION}1"?`$'):
        release_version(tree)


@pytest.mark.parametrize("tag", ["v0.0.1", VERSION, ""])
def test_a_tag_must_match_the_version(tree: Path, tag: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["--tag", tag], tree) == 1
    assert f"the tag is '{tag}' instead of 'v{VERSION}'" in capsys.readouterr().out


def test_release_rejects_an_unknown_artifact_name(tree: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        main(["chart", "image"], tree)
    assert "unknown part 'image': choose from chart, python, npm, images" in capsys.readouterr().err


@pytest.mark.parametrize("name", ["cluster.yaml", "untracked.py"])
def test_uncommitted_changes_are_refused(tree: Path, name: str, capsys: pytest.CaptureFixture[str]) -> None:
    commit(tree)
    write(tree / name)
    assert main(["python"], tree) == 3
    assert name in capsys.readouterr().out


@pytest.mark.parametrize(("part", "program"), [("npm", "npm"), ("images", "docker"), ("chart", "helm")])
def test_release_reports_a_missing_build_tool_before_building_anything(
    tree: Path, part: str, program: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    commit(tree)
    (tree.parent / "git").symlink_to(str(shutil.which("git")))
    monkeypatch.setenv("PATH", str(tree.parent))
    monkeypatch.setenv("TRIZONE_CACHE", str(tree.parent / "cache"))
    assert main(["python", part], tree) == 3
    assert re.match(f"make release cannot run: .*{program}", capsys.readouterr().out)
    assert not (tree / "dist").exists()


def test_a_wheel_that_lacks_a_file_is_refused(tree: Path) -> None:
    shutil.rmtree(tree / "deploy")
    write(tree / "node/kept.py")
    write(tree / "node/lost.json")
    with ZipFile(tree / "server.whl", "w") as wheel:
        wheel.writestr("trizone_server/node/kept.py", "")
    with pytest.raises(ReleaseError, match=r"lacks trizone_server/node/lost\.json$"):
        check_wheel(tree / "server.whl", tree)


@pytest.mark.parametrize("name", ["cluster.yaml", "deploy/.env"])
def test_images_are_built_only_from_committed_files(tree: Path, name: str) -> None:
    exported = shutil.copytree(tree, tree.parent / "exported")
    write(tree / name, "not committed")
    with pytest.raises(ReleaseError, match=f"the commit: {name}$"):
        check_image_sources(tree, exported)


def test_interrupted_release_build_leaves_the_previous_build_intact(tmp_path: Path) -> None:
    target = tmp_path / "1.0.0"
    write(target / "npm/old.tgz")
    with pytest.raises(KeyboardInterrupt), staged(target):
        raise KeyboardInterrupt
    assert sorted(tmp_path.rglob("*")) == [target, target / "npm", target / "npm/old.tgz"]
    with staged(target) as directory:
        write(directory / "npm/new.tgz", "new")
    assert sorted(path.name for path in tmp_path.rglob("*")) == ["1.0.0", "SHA256SUMS", "new.tgz", "npm"]
    assert (target / "SHA256SUMS").read_text() == f"{sha256(b'new').hexdigest()}  npm/new.tgz\n"
