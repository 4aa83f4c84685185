"""Check that every package in requirements.lock has a wheel for each supported platform.

Run by `make wheels-check`. It reads the file lists of the package index that pip is configured with.
"""

import re
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final
from urllib.parse import unquote

from packaging import tags
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name, parse_wheel_filename
from pip._internal.commands import create_command

LOCK: Final = Path(__file__).parents[1] / "requirements.lock"
# glibc 2.28 and earlier.
_LINUX: Final = ["manylinux1", "manylinux2010", "manylinux2014", *(f"manylinux_2_{minor}" for minor in range(5, 29))]
# The platform tags that the oldest supported system accepts, by sys_platform and platform_machine.
PLATFORMS: Final = {
    ("darwin", "arm64"): list(tags.mac_platforms((13, 0), "arm64")),
    ("darwin", "x86_64"): list(tags.mac_platforms((13, 0), "x86_64")),
    ("linux", "aarch64"): [f"{name}_aarch64" for name in _LINUX],
    ("linux", "x86_64"): [f"{name}_x86_64" for name in _LINUX],
    ("win32", "AMD64"): ["win_amd64"],
}
# These install from source without a compiler.
_FROM_SOURCE: Final = ("amazon-dax-client==2.1.0", "pysyncobj==0.3.17")


def applies(requirement: Requirement, system: str, machine: str) -> bool:
    """Whether the requirement's marker selects this platform."""
    environment = {"sys_platform": system, "platform_machine": machine}
    return requirement.marker is None or requirement.marker.evaluate(environment)


def missing_wheels(pins: Sequence[Requirement], listings: Mapping[str, str]) -> Iterator[str]:
    """Yield a message for each pin and target without a wheel. `listings` has each package's index page."""
    for pin in pins:
        exact = f"{pin.name}{pin.specifier}"
        version = re.escape(exact.partition("==")[2])
        names = re.findall(rf"[/>]([\w.]+-{version}-[\w.-]+\.whl)", unquote(listings[pin.name]))
        offered = {tag for name in names for tag in parse_wheel_filename(name)[3]}
        for (system, machine), platforms in PLATFORMS.items():
            native = tags.cpython_tags((3, 14), ["cp314"], platforms)
            has_wheel = any(map(offered.intersection, (native, tags.compatible_tags((3, 14), None, platforms))))
            if applies(pin, system, machine) and not has_wheel and exact not in _FROM_SOURCE:
                yield f"{exact} has no wheel for Python 3.14 on {system} {machine}"


def _listings(names: Iterable[str]) -> dict[str, str]:
    # pip has no public interface to its settings, and `pip index` takes minutes to evaluate every file.
    command: Any = create_command("download")
    options, _ = command.parse_args([])
    with command.main_context():
        get = command.get_default_session(options).get
        pages = {name: get(f"{options.index_url.rstrip('/')}/{canonicalize_name(name)}/") for name in names}
    for page in pages.values():
        page.raise_for_status()
    return {name: page.text for name, page in pages.items()}


def main() -> None:
    """Exit with status 1 if a wheel is missing."""
    pins = [Requirement(line) for line in LOCK.read_text(encoding="utf-8").splitlines()]
    listings = _listings({pin.name for pin in pins})
    if missing := list(missing_wheels(pins, listings)):
        raise SystemExit("\n".join(missing))
    sys.stdout.write(f"all {len(listings)} packages install without a compiler on {len(PLATFORMS)} platforms\n")


if __name__ == "__main__":
    main()
