"""Builds and checks a release of the current commit in dist/VERSION, and publishes nothing.

The directory appears only after all checks have passed. The exit status is 0 on success, 1 on failure, and 3 if a
prerequisite is missing.
"""

import argparse
import hashlib
import shutil
import signal
import sys
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from deploy.docker import EngineError, run
from deploy.image import ROOT, SINGLE, cache_folder, ensure_image
from scripts.compose.prove import EXIT_CANNOT, EXIT_FAILED, CannotRun, engine, say
from scripts.kubernetes.programs import helm
from scripts.release.checks import ReleaseError, check_image_sources, release_version
from scripts.release.parts import Builder

# The quickest part comes first, so that failures appear early.
PARTS = ("chart", "python", "npm", "images")


def clean_commit(root: Path) -> str:
    """Return the hash of HEAD. Raises CannotRun unless the working tree is exactly that commit."""
    try:
        changes = run(["git", "-C", str(root), "status", "--porcelain", "--untracked-files=normal"])
    except EngineError as error:
        raise CannotRun(f"a release is built from a git clone: {error}") from error
    if changes:
        raise CannotRun(f"a release is built from a commit, so commit or remove these changes:\n{changes.rstrip()}")
    return run(["git", "-C", str(root), "rev-parse", "HEAD"]).strip()


@contextmanager
def staged(target: Path) -> Iterator[Path]:
    """Yield an empty directory. If the block succeeds, the directory gets a checksum file and replaces `target`."""
    target.parent.mkdir(exist_ok=True)
    with TemporaryDirectory(prefix=".incomplete-", dir=target.parent) as scratch:
        folder = Path(scratch, "new")
        folder.mkdir()
        yield folder
        lines = []
        for path in sorted(folder.glob("*/*")):
            with path.open("rb") as file:
                lines.append(f"{hashlib.file_digest(file, 'sha256').hexdigest()}  {path.relative_to(folder)}\n")
        (folder / "SHA256SUMS").write_text("".join(lines), encoding="utf-8")
        if target.exists():
            target.rename(Path(scratch, "old"))
        folder.rename(target)


def _images(builder: Builder, output: Path) -> None:
    built = {"trizone": ensure_image(say), f"trizone-{SINGLE}": ensure_image(say, target=SINGLE)}
    # A file may have been edited since the release began.
    check_image_sources(ROOT, builder.source)
    builder.images(output, built)


def release(root: Path, parts: Collection[str], tag: str | None) -> Path:
    """Check all prerequisites, build the parts, and return their directory."""
    version, commit = release_version(root, tag), clean_commit(root)
    if "npm" in parts and shutil.which("npm") is None:
        raise CannotRun("the npm package needs Node.js 26 with npm, which is not on the PATH")
    # A selection of parts must not replace a whole release, or be mistaken for one.
    target = root / "dist" / (version if len(parts) == len(PARTS) else "-".join([version, *parts]))
    with TemporaryDirectory(prefix="trizone-release-") as work, ExitStack() as stack:
        builder = Builder(version, Path(work, "source"), Path(work))
        # The export leaves out ignored files, such as compiled extensions, which would tie the wheel to this platform.
        run(["git", "-C", str(root), "checkout-index", "--all", f"--prefix={builder.source}/"])
        steps: dict[str, Callable[[Path], None]] = {"python": builder.python, "npm": builder.npm}
        if "chart" in parts:
            steps["chart"] = partial(builder.chart, helm=helm())
        if "images" in parts:
            check_image_sources(root, builder.source)
            stack.enter_context(engine(cache_folder()))
            steps["images"] = partial(_images, builder)
        say(f"building version {version} from commit {commit}")
        with staged(target) as folder:
            for part in parts:
                say(f"--- {part}")
                (folder / part).mkdir()
                steps[part](folder / part)
    return target


def main(arguments: Sequence[str], root: Path = ROOT) -> int:
    """Run the command and return its exit status."""
    parser = argparse.ArgumentParser(prog="python -m scripts.release", description=__doc__)
    parser.add_argument("parts", nargs="*", default=PARTS, metavar="PART", help=f"{', '.join(PARTS)} (default: all)")
    parser.add_argument("--tag", help="fail unless this name of a git tag is vVERSION")
    options = parser.parse_args(arguments)
    if unknown := [part for part in options.parts if part not in PARTS]:
        parser.error(f"unknown part {unknown[0]!r}: choose from {', '.join(PARTS)}")
    try:
        target = release(root, [part for part in PARTS if part in options.parts], options.tag)
    except CannotRun as reason:
        say(f"make release cannot run: {reason}")
        return EXIT_CANNOT
    except (ReleaseError, EngineError, OSError) as error:
        say(f"make release failed: {error}")
        return EXIT_FAILED
    except KeyboardInterrupt:
        say("make release was interrupted")
        return EXIT_FAILED
    for path in sorted(target.glob("*/*")):
        say(f"{path.stat().st_size / 1000:>10,.0f} KB  {path.relative_to(root)}")
    say("all checks passed; nothing was published")
    return 0


if __name__ == "__main__":
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    sys.exit(main(sys.argv[1:]))
