"""Builds the image from this source tree, even if no registry is reachable and the build cannot reach PyPI.

An image is tagged with a digest of its sources, so a test never runs stale code. Downloads are kept in the cache
directory, where they appear only once they are complete.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Callable, Collection, Mapping, Sequence
from hashlib import sha256
from pathlib import Path

from deploy.docker import PULL_TIMEOUT_S, EngineError, docker, has_image, pull, run

ROOT = Path(__file__).parents[1]
REGISTRY_BASE = "python:3.14-slim-trixie"
# Local images are built from the first release of Debian that has Python 3.14.
DEBIAN = "forky"
OWN_BASE = f"trizone-base:{DEBIAN}"
OWN_BUILDER = f"trizone-builder:{DEBIAN}"
DEBIAN_MIRROR = "http://deb.debian.org/debian"
# The Dockerfile's stage for a whole cluster in one container.
SINGLE = "single"
LABEL = "org.trizone.source"
BUILD_TIMEOUT_S = 1800.0
# Fifteen minutes was not enough on a busy machine with a slow mirror.
DEBOOTSTRAP_TIMEOUT_S = 2400.0
# Parts of Debian that no container reads. Omitting them halves the image.
EXCLUDED_PATHS = ("var/cache/apt/*", "var/lib/apt/lists/*", "usr/share/doc/*", "usr/share/man/*", "usr/share/locale/*")
_PACKAGES = r"/opt/trizone/lib/python[^/]+/site-packages"
_SERVER = f"{_PACKAGES}/trizone_server"
# Patterns for the paths that no image may contain. /usr belongs to the base image, whose Python has wheels of its own.
_UNWANTED = {
    "wheels": r"(?!/usr/).*\.whl",
    "build directories": r"/(source|wheelhouse|opt/build|root/\.cache)/.*",
    "development tools": rf"{_PACKAGES}/(pip|setuptools|hatchling|mypyc?|pytest)/.*",
    "caches or compiler output": rf"{_SERVER}(.*/\.[^/]+/.*|/.*\.[co])",
    "archives": rf"{_SERVER}/.*\.(tar|tgz|gz|zip)",
    "keys": rf"{_SERVER}/.*\.(key|pem)",
}
# What containers start from, relative to the server's package.
_REQUIRED = ("__main__.py", "cluster.yaml", "deploy/pod.py", "deploy/single/__main__.py", "deploy/single/health.py")

Say = Callable[[str], None]


def cache_folder(environment: Mapping[str, str] = os.environ) -> Path:
    """Return the directory for downloads: TRIZONE_CACHE, or else `trizone` in the user's cache directory."""
    if chosen := environment.get("TRIZONE_CACHE"):
        return Path(chosen)
    return Path(environment.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "trizone"


def source_files(root: Path = ROOT) -> list[Path]:
    """Return the image's source files, relative to `root`. Raises EngineError if `root` is not a source tree."""
    try:
        project = tomllib.loads((root / "pyproject.toml").read_text(encoding="utf-8"))
    except OSError as error:
        raise EngineError(f"cannot build the image: {root} is not a source tree: {error.strerror}") from error
    packages: list[str] = project["tool"]["hatch"]["build"]["targets"]["wheel"]["only-include"]
    found = [Path("pyproject.toml"), Path("requirements.lock"), Path("cluster.yaml")]
    # The build needs its scripts, and the compiler reads the type stubs of the engines.
    for package in (*packages, "scripts", "typings"):
        for path in (root / package).rglob("*"):
            if path.is_file() and "__pycache__" not in path.parts and path.suffix not in (".pyc", ".whl"):
                found.append(path.relative_to(root))
    return sorted(found)


def source_digest(root: Path = ROOT) -> str:
    """Return a short hash of the paths and contents of the image's source files."""
    digest = sha256()
    for path in source_files(root):
        content = (root / path).read_bytes()
        digest.update(f"{path} {len(content)}\n".encode())
        digest.update(content)
    return digest.hexdigest()[:16]


def ensure_image(say: Say, cache: Path | None = None, target: str = "") -> str:
    """Return the name of this source tree's image, building it first if necessary. Raises EngineError.

    `target` selects a stage of the Dockerfile other than the last.
    """
    digest = source_digest()
    repository = f"trizone-{target}" if target else "trizone"
    name = f"{repository}:{digest}"
    if has_image(name):
        return name
    cache = cache or cache_folder()
    base = ensure_base(say, cache)
    if (version := _python_of(base)) != "3.14":
        raise EngineError(f"the base image {base} has Python {version}, but Trizone needs 3.14. Set TRIZONE_BASE")
    wheels = _wheelhouse(say, cache)
    if base == OWN_BASE and not has_image(OWN_BUILDER):
        import_debian(OWN_BUILDER, ("python3-venv", "python3-dev", "gcc", "libc6-dev"), say, cache)
    say(f"building the image {name} on {base}")
    _build(name, digest, base, wheels, target)
    _drop_old_images(repository, digest)
    return name


def check_image(name: str) -> None:
    """Check the file list of a local image, built from either target of the Dockerfile. Raises EngineError."""
    options = ["--rm", "--pull", "never", "--network", "none", "--user", "0", "--entrypoint", "find"]
    if problems := file_problems(docker("run", *options, name, "/", "-xdev", "-type", "f").splitlines()):
        raise EngineError(f"the image {name} {'; it '.join(problems)}")


def file_problems(paths: Collection[str]) -> list[str]:
    """Describe what an image with these absolute file paths lacks, and what it should not contain."""
    own = {re.sub(f"^{_SERVER}/", "", path) for path in paths}
    problems = [f"lacks trizone_server/{name}" for name in _REQUIRED if name not in own]
    for kind, pattern in _UNWANTED.items():
        if found := [path for path in paths if re.fullmatch(pattern, path)]:
            problems.append(f"contains {kind}, such as {min(found)}")
    return problems


def _build(name: str, digest: str, base: str, wheels: Path, target: str) -> None:
    with tempfile.TemporaryDirectory(prefix="trizone-build-") as folder:
        context = Path(folder)
        for path in source_files():
            copy = context / path
            copy.parent.mkdir(parents=True, exist_ok=True)
            # Skip file modes, which depend on the checkout's umask. The files must be readable by every user.
            shutil.copyfile(ROOT / path, copy)
        for wheel in sorted(wheels.glob("*.whl")):
            shutil.copyfile(wheel, context / "deploy" / "wheelhouse" / wheel.name)
        # With wheels and a compiler, the build downloads nothing. Disabling its network proves that.
        offline = ["--network", "none", "--build-arg", f"BUILDER={OWN_BUILDER}"] if base == OWN_BASE else []
        docker(
            "build",
            "--file",
            str(context / "deploy" / "Dockerfile"),
            "--tag",
            name,
            "--build-arg",
            f"BASE={base}",
            "--label",
            f"{LABEL}={digest}",
            *(["--target", target] if target else []),
            *offline,
            folder,
            timeout_s=BUILD_TIMEOUT_S,
            merged=True,
        )


def _drop_old_images(repository: str, digest: str) -> None:
    """Remove the images of earlier versions of the source tree, except those that are in use or tagged as a release."""
    listed = docker("image", "ls", "--filter", f"label={LABEL}", "--format", "{{.Repository}}:{{.Tag}}")
    for name in listed.split():
        if re.fullmatch(rf"{repository}:([0-9a-f]{{16}}|dev)", name) and name != f"{repository}:{digest}":
            subprocess.run(["docker", "image", "rm", name], capture_output=True, check=False, timeout=BUILD_TIMEOUT_S)


def ensure_base(say: Say, cache: Path) -> str:
    """Return the base image: TRIZONE_BASE, the official Python image, or else one built from Debian packages."""
    if chosen := os.environ.get("TRIZONE_BASE"):
        return chosen
    for known in (REGISTRY_BASE, OWN_BASE):
        if has_image(known):
            return known
    if not archive_of(OWN_BASE, cache).exists():
        try:
            say(f"looking for {REGISTRY_BASE}")
            pull(REGISTRY_BASE)
            return REGISTRY_BASE
        except EngineError as error:
            say(f"cannot pull the image from a registry: {str(error).splitlines()[-1]}")
    import_debian(OWN_BASE, ("python3", "python3-venv", "curl"), say, cache)
    return OWN_BASE


def archive_of(name: str, cache: Path) -> Path:
    return cache / f"{name.replace(':', '-')}.tar"


def import_debian(
    name: str, packages: Sequence[str], say: Say, cache: Path, prepare: Callable[[Path], None] = lambda _root: None
) -> None:
    """Import a Debian image with these packages into the engine. Unless it is cached, debootstrap builds it.

    `prepare` may modify the image's root directory before it is archived. Raises EngineError.
    """
    archive = archive_of(name, cache)
    if not archive.exists():
        _make_debian(name, packages, say, archive, prepare)
    docker("import", str(archive), name, timeout_s=BUILD_TIMEOUT_S)


def _make_debian(name: str, packages: Sequence[str], say: Say, archive: Path, prepare: Callable[[Path], None]) -> None:
    if os.geteuid() != 0:
        raise EngineError(f"building {name} from Debian packages requires root (debootstrap)")
    if shutil.which("debootstrap") is None:
        raise EngineError(f"{name} needs debootstrap (Debian: apt-get install debootstrap)")
    say(f"building {name} from Debian packages")
    archive.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="debian-", dir=archive.parent) as folder:
        root = Path(folder) / "root"
        # An older debootstrap does not know this release, so name the script that all releases share.
        where = [DEBIAN, str(root), DEBIAN_MIRROR, "sid"]
        run(
            ["debootstrap", "--variant=minbase", f"--include={','.join(packages)}", *where],
            timeout_s=DEBOOTSTRAP_TIMEOUT_S,
            merged=True,
        )
        prepare(root)
        staged = Path(folder) / "image.tar"
        left_out = [f"--exclude=./{pattern}" for pattern in EXCLUDED_PATHS]
        run(["tar", "--create", "--file", str(staged), *left_out, "--directory", str(root), "."], timeout_s=300)
        staged.rename(archive)


def _python_of(base: str) -> str:
    code = "import sysconfig; print(sysconfig.get_python_version())"
    return docker("run", "--rm", "--network", "none", base, "python3", "-c", code, timeout_s=PULL_TIMEOUT_S).strip()


def _wheelhouse(say: Say, cache: Path) -> Path:
    """Return a directory with all the wheels that the image needs, downloaded with the host's pip and its settings."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))
    needed: list[str] = project["project"]["dependencies"] + project["project"]["optional-dependencies"]["build"]
    lock = (ROOT / "requirements.lock").read_bytes()
    digest = sha256(lock + "\n".join([*needed, sys.version]).encode()).hexdigest()[:16]
    folder = cache / f"wheels-{digest}"
    if folder.is_dir():
        return folder
    say("fetching wheels")
    cache.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="wheels-", dir=cache) as work:
        staged = Path(work) / "wheels"
        # Without --use-pep517, legacy packages would need `wheel`, which a new virtual environment lacks.
        pip = [sys.executable, "-m", "pip", "wheel", "--quiet", "--disable-pip-version-check", "--use-pep517"]
        lock_options = ["--constraint", str(ROOT / "requirements.lock"), "--wheel-dir", str(staged)]
        run([*pip, *lock_options, *needed], timeout_s=BUILD_TIMEOUT_S, merged=True)
        staged.rename(folder)
    return folder
