"""Builds the image from this source tree, also where neither an image registry nor, inside a build, PyPI is reachable.

Called by chaos.targets.compose and scripts.compose.prove. Invariants: an image is named by a digest of what it is built
from, so a test never runs old code; what is fetched is kept in the cache folder, and only whole files lie there.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Callable, Mapping, Sequence
from hashlib import sha256
from pathlib import Path

from deploy.docker import PULL_TIMEOUT_S, EngineError, docker, has_image, pull, run

ROOT = Path(__file__).parents[1]
REGISTRY_BASE = "python:3.11-slim-bookworm"
# Made here from Debian packages; Debian bookworm has Python 3.11.
OWN_BASE = "trizone-base:bookworm"
OWN_BUILDER = "trizone-builder:bookworm"
OWN_BASE_PYTHON = (3, 11)
DEBIAN = "bookworm"
DEBIAN_MIRROR = "http://deb.debian.org/debian"
# The Dockerfile's stage for a whole cluster in one container.
SINGLE = "single"
LABEL = "org.trizone.source"
BUILD_TIMEOUT_S = 1800.0
# On a busy machine with slow packages a quarter of an hour was not enough.
DEBOOTSTRAP_TIMEOUT_S = 2400.0
# Of Debian, what no container reads: it halves the image.
EXCLUDED_PATHS = ("var/cache/apt/*", "var/lib/apt/lists/*", "usr/share/doc/*", "usr/share/man/*", "usr/share/locale/*")

Say = Callable[[str], None]


def cache_folder(environment: Mapping[str, str] = os.environ) -> Path:
    """Where what was fetched is kept: TRIZONE_CACHE, or a folder of the user's own cache."""
    if chosen := environment.get("TRIZONE_CACHE"):
        return Path(chosen)
    return Path(environment.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "trizone"


def source_files(root: Path = ROOT) -> list[Path]:
    """What an image is built from, relative to `root`. Raises EngineError where this is no source tree."""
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
    """A name for this state of the source tree."""
    digest = sha256()
    for path in source_files(root):
        content = (root / path).read_bytes()
        digest.update(f"{path} {len(content)}\n".encode())
        digest.update(content)
    return digest.hexdigest()[:16]


def ensure_image(say: Say, cache: Path | None = None, target: str = "") -> str:
    """The name of an image of this source tree, built now unless the engine has it. Raises EngineError.

    `target` selects a stage of the Dockerfile other than the last.
    """
    digest = source_digest()
    repository = f"trizone-{target}" if target else "trizone"
    name = f"{repository}:{digest}"
    if has_image(name):
        return name
    cache = cache or cache_folder()
    base = ensure_base(say, cache)
    version = _python_of(base)
    wheels = _wheelhouse(say, cache) if version == sys.version_info[:2] else None
    if wheels is None and base == OWN_BASE:
        wanted, own = ".".join(map(str, OWN_BASE_PYTHON)), ".".join(map(str, sys.version_info[:2]))
        raise EngineError(
            f"the base image has Python {wanted} but this is Python {own}, so downloaded wheels would be incompatible."
            f" Set up this source tree with Python {wanted} (make clean setup PYTHON=python{wanted})"
        )
    if base == OWN_BASE and not has_image(OWN_BUILDER):
        import_debian(OWN_BUILDER, ("python3-venv", "python3-dev", "gcc", "libc6-dev"), say, cache)
    say(f"building the image {name} on {base}")
    _build(name, digest, base, wheels, target)
    _drop_old_images(repository, digest)
    return name


def _build(name: str, digest: str, base: str, wheels: Path | None, target: str) -> None:
    with tempfile.TemporaryDirectory(prefix="trizone-build-") as folder:
        context = Path(folder)
        for path in source_files():
            copy = context / path
            copy.parent.mkdir(parents=True, exist_ok=True)
            # Modes of a checkout depend on its owner's umask; in the image everybody reads.
            shutil.copyfile(ROOT / path, copy)
        for wheel in sorted(wheels.glob("*.whl")) if wheels is not None else ():
            shutil.copyfile(wheel, context / "deploy" / "wheelhouse" / wheel.name)
        # With wheels and a compiler nothing is fetched, and the build shows that it needs no network.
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
    """Forget images of earlier states of the source tree; one that a container uses stays."""
    listed = docker("image", "ls", "--filter", f"label={LABEL}", "--format", "{{.Repository}}:{{.Tag}}")
    for name in listed.split():
        if name.startswith(f"{repository}:") and name != f"{repository}:{digest}" and "<none>" not in name:
            subprocess.run(["docker", "image", "rm", name], capture_output=True, check=False, timeout=BUILD_TIMEOUT_S)


def ensure_base(say: Say, cache: Path) -> str:
    """A base image that the engine has: TRIZONE_BASE, the registry's, or one made from Debian packages."""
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
    """Where an image made from Debian packages is kept."""
    return cache / f"{name.replace(':', '-')}.tar"


def import_debian(
    name: str, packages: Sequence[str], say: Say, cache: Path, prepare: Callable[[Path], None] = lambda _root: None
) -> None:
    """Give the engine an image of Debian with these packages, made by debootstrap unless the cache has it.

    `prepare` may change its root folder before it is packed. Raises EngineError.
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
        run(
            ["debootstrap", "--variant=minbase", f"--include={','.join(packages)}", DEBIAN, str(root), DEBIAN_MIRROR],
            timeout_s=DEBOOTSTRAP_TIMEOUT_S,
            merged=True,
        )
        prepare(root)
        staged = Path(folder) / "image.tar"
        left_out = [f"--exclude=./{pattern}" for pattern in EXCLUDED_PATHS]
        run(["tar", "--create", "--file", str(staged), *left_out, "--directory", str(root), "."], timeout_s=300)
        staged.rename(archive)


def _python_of(base: str) -> tuple[int, ...]:
    code = "import sys; print(*sys.version_info[:2])"
    output = docker("run", "--rm", "--network", "none", base, "python3", "-c", code, timeout_s=PULL_TIMEOUT_S)
    return tuple(int(part) for part in output.split())


def _wheelhouse(say: Say, cache: Path) -> Path:
    """A folder with every wheel the image needs, fetched with this machine's pip and its settings."""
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
        # PEP 517: a package of the old kind is built with a `wheel` of its own, which a new venv lacks.
        pip = [sys.executable, "-m", "pip", "wheel", "--quiet", "--disable-pip-version-check", "--use-pep517"]
        lock_options = ["--constraint", str(ROOT / "requirements.lock"), "--wheel-dir", str(staged)]
        run([*pip, *lock_options, *needed], timeout_s=BUILD_TIMEOUT_S, merged=True)
        staged.rename(folder)
    return folder
