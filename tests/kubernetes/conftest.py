"""Tests on a real Kubernetes cluster. `make test-kubernetes` starts it, and runs pytest in its network."""

from __future__ import annotations

import os

import pytest
from kubernetes_namespace import Namespace

from scripts.kubernetes.cluster import SWITCH, Cluster


@pytest.fixture(scope="module")
def namespace():
    if SWITCH not in os.environ:
        pytest.skip("run these tests with `make test-kubernetes`")
    made = Namespace(Cluster(os.environ[SWITCH]))
    made.kubectl("create", "namespace", made.name)
    made.kubectl("label", "namespace", made.name, "pod-security.kubernetes.io/enforce=restricted")
    yield made
    (made.cluster.logs / f"{made.name}.log").write_text(
        made.kubectl("get", "pods,events", "--output=wide")
        + made.kubectl("logs", "--selector=app.kubernetes.io/name", "--prefix", "--tail=1000", "--ignore-errors")
    )
    made.kubectl("delete", "statefulsets,deployments,jobs", "--all", "--cascade=foreground")
    made.kubectl("delete", "namespace", made.name, "--wait=false")
