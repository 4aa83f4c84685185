"""The chart's first hook rejects impossible changes, and creates only the Secrets that are missing."""

from base64 import b64decode
from copy import deepcopy

import pytest

from deploy.kube.prepare import main
from scripts.generate_kustomize import FOLDER
from wire.tls import Certificates

pytestmark = pytest.mark.unit

CONFIG = FOLDER / "cluster.yaml"


class Kubernetes(dict):
    def find(self, resource):
        return deepcopy(self.get(resource))

    def request(self, method, _resource, body):
        resource = f"secrets/{body['metadata']['name']}"
        assert (resource in self) == (method == "PUT")
        self[resource] = body

    def prepare(self, *options):
        """Run the hook, and return the names of the Secrets that it has written."""
        before = deepcopy(self)
        main(["--config", str(CONFIG), *options], self)
        return {name.removeprefix("secrets/trizone-") for name in self if self[name] != before.get(name)}

    def certificates(self, role, directory):
        (directory / role).mkdir()
        for file, text in self[f"secrets/trizone-{role}"]["data"].items():
            (directory / role / file).write_bytes(b64decode(text))
        return Certificates(directory, role)


@pytest.fixture
def kubernetes():
    return Kubernetes()


def test_helm_hook_creates_only_missing_or_outdated_secrets(kubernetes, tmp_path):
    assert kubernetes.prepare() == {"root-key"}
    assert kubernetes.prepare("--secure", "--cert-manager") == {"access", "authority"}
    assert kubernetes.prepare("--secure") == {"node", "router", "operator", "monitor"}
    assert kubernetes.prepare("--secure") == set()
    assert kubernetes.prepare("--secure", "--host=db.example.com") == {"router"}
    kubernetes.certificates("router", tmp_path).check("db.example.com")
    kubernetes.certificates("node", tmp_path).check("node-b-7.node")


def test_user_supplied_certificates_are_validated_but_never_replaced(kubernetes):
    kubernetes.prepare("--secure", "--host=db.example.com")
    del kubernetes["secrets/trizone-authority"]
    assert kubernetes.prepare("--secure", "--host=db.example.com") == set()
    with pytest.raises(SystemExit, match=r"other\.example\.com"):
        kubernetes.prepare("--secure", "--host=other.example.com")
    with pytest.raises(SystemExit, match=r"set security\.certManager to false"):
        kubernetes.prepare("--secure", "--cert-manager")


@pytest.mark.parametrize(
    ("count", "options", "reason"),
    [
        (4, (), "partitions.count: was 4, now 6"),
        (6, ("--secure",), "security.enabled"),
        (6, (), "trizone-root-key has been deleted"),
    ],
)
def test_helm_hook_rejects_changes_that_an_existing_cluster_cannot_apply(kubernetes, count, options, reason):
    text = CONFIG.read_text().replace("count: 6", f"count: {count}")
    kubernetes["configmaps/trizone"] = {"metadata": {}, "data": {"cluster.yaml": text}}
    with pytest.raises(SystemExit, match=reason):
        kubernetes.prepare(*options)
    assert len(kubernetes) == 1
