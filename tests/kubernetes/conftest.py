"""Tests on a real Kubernetes cluster. `make test-kubernetes` starts it, and runs pytest in its network."""

import os

import pytest
from kubernetes_namespace import Namespace

from scripts.kubernetes.cluster import SWITCH, Cluster


@pytest.fixture(scope="module")
def namespace():
    if SWITCH not in os.environ:
        pytest.skip("run these tests with `make test-kubernetes`")
    created = Namespace(Cluster(os.environ[SWITCH]))
    created.kubectl("create", "namespace", created.name)
    created.kubectl("label", "namespace", created.name, "pod-security.kubernetes.io/enforce=restricted")
    yield created
    (created.cluster.logs / f"{created.name}.log").write_text(
        created.kubectl("get", "pods,events", "--output=wide")
        + created.kubectl("logs", "--selector=app.kubernetes.io/name", "--prefix", "--tail=1000", "--ignore-errors")
    )
    created.kubectl("delete", "statefulsets,deployments,jobs", "--all", "--cascade=foreground")
    created.kubectl("delete", "namespace", created.name, "--wait=false")
