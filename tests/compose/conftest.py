"""Tests of real containers: they need a Docker engine, so only `make test-compose` collects them."""

import os
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING

import pytest

from deploy.docker import PULL_VARIABLE
from scripts.compose.prove import SWITCH

if TYPE_CHECKING:
    from chaos.targets.compose import ComposeTarget
    from deploy.support import SupportImages

collect_ignore_glob = [] if os.environ.get(SWITCH) else ["test_*.py"]


@pytest.fixture(scope="session", autouse=True)
def _pull_only_on_request() -> None:
    """Do not pull images by default, even if pytest is run without scripts.compose.prove."""
    os.environ.setdefault(PULL_VARIABLE, "0")


@pytest.fixture(scope="session")
def support(measured: Callable[[str], None]) -> SupportImages:
    """The images of the balancer, Prometheus and Grafana that are available on this machine."""
    from deploy.image import cache_folder
    from deploy.support import ensure_support_images

    found = ensure_support_images(measured, cache_folder())
    for service, reason in found.missing.items():
        measured(f"not started: {service}, which has no image here: {reason}")
    return found


@pytest.fixture(scope="session")
def containers(
    tmp_path_factory: pytest.TempPathFactory, support: SupportImages, measured: Callable[[str], None]
) -> Iterator[ComposeTarget]:
    """All services of compose.yaml, running. Every test must leave the cluster healthy."""
    from chaos.targets.compose import ComposeTarget

    target = ComposeTarget(tmp_path_factory.mktemp("compose"), support=support, say=measured)
    try:
        target.start()
        yield target
    finally:
        target.close()
