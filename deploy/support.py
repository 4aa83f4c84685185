"""Provides the images of the supporting services in compose.yaml: the load balancer, Prometheus and Grafana.

If no registry is reachable, HAProxy and Prometheus are installed from Debian packages. Debian has no Grafana package. A
service whose image is unavailable is always reported with the reason.
"""

import os
import re
from dataclasses import dataclass
from pathlib import Path

import yaml

from deploy.docker import EngineError, has_image, pull
from deploy.image import DEBIAN, Say, import_debian
from deploy.project import FILE

OWN_IMAGE = f"trizone-beside:{DEBIAN}"
# The Debian package of each service.
PACKAGES = {"balancer": "haproxy", "prometheus": "prometheus"}
SERVICES = (*PACKAGES, "grafana")
# As in the official Prometheus image. A new volume inherits the owner of the directory that it is mounted on.
PROMETHEUS_FOLDER, PROMETHEUS_USER = "prometheus", 65534


@dataclass(frozen=True, slots=True)
class SupportImages:
    """The image of each available service, and the reason why each of the others is missing."""

    images: dict[str, str]
    missing: dict[str, str]


def published_image(service: str) -> str:
    """Return the default image of a service in compose.yaml."""
    text: str = yaml.safe_load(FILE.read_text(encoding="utf-8"))["services"][service]["image"]
    found = re.fullmatch(r"\$\{\w+:-(.+)\}", text)
    if found is None:
        raise ValueError(f"{FILE}: the image of {service} is not configurable by a variable: {text}")
    return found[1]


def ensure_support_images(say: Say, cache: Path) -> SupportImages:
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
