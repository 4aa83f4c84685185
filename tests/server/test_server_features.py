"""The feature registry: the names that it registers, and the modules that it makes a router load."""

import subprocess
import sys
from collections import Counter

import pytest

from router.operations.registry import CORE_OPERATIONS
from server.features import FEATURES, OPERATIONS


@pytest.mark.unit
@pytest.mark.parametrize(
    "names_of",
    [
        lambda feature: [*feature.tasks, *feature.operations],
        lambda feature: feature.region_methods,
        lambda feature: feature.job_kinds(),
    ],
    ids=["operations", "region methods", "job kinds"],
)
def test_no_two_features_register_the_same_name(names_of) -> None:
    counts = Counter(name for feature in FEATURES for name in names_of(feature))
    assert set(counts.values()) == {1}


@pytest.mark.unit
def test_registered_features_cannot_override_core_operations_or_their_metrics() -> None:
    assert CORE_OPERATIONS.runs.items() <= OPERATIONS.runs.items()
    assert OPERATIONS.metric_names[: len(CORE_OPERATIONS.metric_names)] == CORE_OPERATIONS.metric_names
    with pytest.raises(ValueError, match="registered twice: GetItem"):
        CORE_OPERATIONS.extended({"GetItem": CORE_OPERATIONS.runs["PutItem"]})


@pytest.mark.integration
@pytest.mark.slow
def test_router_does_not_import_job_worker_or_cli_modules() -> None:
    program = "import sys, server.router_main; print(*sys.modules)"
    loaded = set(subprocess.check_output([sys.executable, "-c", program], text=True).split())
    assert "services.exports.api" in loaded
    assert not loaded & {"services.exports.job", "services.jobs.worker", "amazon.ion", "cli", "typer"}
