"""Images of what runs beside Trizone in compose.yaml: the balancer, Prometheus, Grafana.

Called by scripts.compose.up and tests/compose: `docker compose up` pulls them itself. Where no registry answers,
HAProxy and Prometheus come from Debian's packages, as the base image does; Grafana has none there. Invariant: a service
whose image cannot be had is named with the reason, never left out silently.
"""

from __future__ import annotations

import os
import re
from dataclasses import dataclass
from pathlib import Path

import yaml

from deploy.docker import EngineError, has_image, pull
from deploy.image import Say, import_debian
from deploy.project import FILE

OWN_IMAGE = "trizone-beside:bookworm"
# Service -> the Debian package that has it.
PACKAGES = {"balancer": "haproxy", "prometheus": "prometheus"}
SERVICES = (*PACKAGES, "grafana")
# As in Prometheus' own image: a new volume takes over the owner of the folder that it covers.
PROMETHEUS_FOLDER, PROMETHEUS_USER = "prometheus", 65534


@dataclass(frozen=True, slots=True)
class SupportImages:
    """What was found: the image of each service, and why the others have none."""

    images: dict[str, str]
    missing: dict[str, str]


def published_image(service: str) -> str:
    """The image that compose.yaml names for a service."""
    text: str = yaml.safe_load(FILE.read_text(encoding="utf-8"))["services"][service]["image"]
    found = re.fullmatch(r"\$\{\w+:-(.+)\}", text)
    if found is None:
        raise ValueError(f"{FILE}: the image of {service} is not configurable by a variable: {text}")
    return found[1]


def ensure_support_images(say: Say, cache: Path) -> SupportImages:
    """An image for every service that can have one, and why the others have none."""
    found = SupportImages({}, {})
    packaged = []
    for service in SERVICES:
        name = os.environ.get(f"TRIZONE_{service.upper()}_IMAGE") or published_image(service)
        reason = _unavailable_reason(name)
        if not reason:
            found.images[service] = name
        elif service in PACKAGES:
            packaged.append(service)
        else:
            found.missing[service] = reason
    if packaged:
        try:
            found.images.update(dict.fromkeys(packaged, _own_image(say, cache)))
        except EngineError as error:
            found.missing.update(dict.fromkeys(packaged, str(error).splitlines()[-1]))
    return found


def _unavailable_reason(name: str) -> str:
    if has_image(name):
        return ""
    try:
        pull(name)
    except EngineError as error:
        return str(error).splitlines()[-1]
    return ""


def _own_image(say: Say, cache: Path) -> str:
    if not has_image(OWN_IMAGE):
        import_debian(OWN_IMAGE, tuple(PACKAGES.values()), say, cache, prepare=_make_prometheus_folder)
    return OWN_IMAGE


def _make_prometheus_folder(root: Path) -> None:
    folder = root / PROMETHEUS_FOLDER
    folder.mkdir()
    os.chown(folder, PROMETHEUS_USER, PROMETHEUS_USER)
