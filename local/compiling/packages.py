"""Finds the missing Python packages of the `build` extra, which compiling needs."""

from importlib import metadata

from packaging.requirements import Requirement

DISTRIBUTION = "trizone-server"


def missing_packages(requirements: list[str]) -> list[str]:
    """Return the requirements of the `build` extra that are not installed in a usable version."""
    missing = []
    for requirement in map(Requirement, requirements):
        marker = requirement.marker
        is_for_builds = (
            marker is not None and marker.evaluate({"extra": "build"}) and not marker.evaluate({"extra": ""})
        )
        # hatchling only builds wheels.
        if is_for_builds and requirement.name != "hatchling" and not _is_installed(requirement):
            missing.append(f"{requirement.name}{requirement.specifier}")
    return missing


def _is_installed(requirement: Requirement) -> bool:
    try:
        return requirement.specifier.contains(metadata.version(requirement.name), prereleases=True)
    except metadata.PackageNotFoundError:
        return False


def declared_requirements() -> list[str]:
    """Return this installation's requirements, or [] for uninstalled sources, as in the image build."""
    try:
        return metadata.requires(DISTRIBUTION) or []
    except metadata.PackageNotFoundError:
        return []
