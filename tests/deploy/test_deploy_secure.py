"""The secure overlays for Compose and Kubernetes: the secrets of each role, and what the init command prepares."""

import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import yaml

from deploy.project import EXTRA_SERVICES, FILE, SETTINGS_FILE
from deploy.secure import DIRECTORY
from deploy.support import SupportImages
from local.data_dir.folder import ClusterFolder
from local.security.credentials import read_accounts
from scripts.compose.up import SECURE, call
from topology.settings.certificates import certificates_of

pytestmark = [pytest.mark.integration, pytest.mark.rotating("deploy")]

BASE: dict[str, Any] = yaml.safe_load(FILE.read_text())["services"]
OVERLAY: dict[str, Any] = yaml.safe_load(SECURE.read_text())["services"]
NODE = {"certificates/node"}
ROUTER = {"certificates/router", "access"}
ADMIN = {"certificates/operator", "access"}


def secrets_among(paths: list[str]) -> set[str]:
    return {str(Path(path).relative_to(DIRECTORY)) for path in paths if Path(path).is_relative_to(DIRECTORY)}


def test_a_compose_service_mounts_only_the_secrets_of_its_role() -> None:
    def mounts(service: str) -> dict[str, str]:
        volumes = [text.replace("${TRIZONE_ACCESS:-access}", "access") for text in OVERLAY[service].get("volumes", ())]
        return {volume.split(":")[1]: volume.split(":")[0] for volume in volumes}

    expected = dict.fromkeys(("n1", "n2", "n3", *EXTRA_SERVICES.values()), NODE) | {"r1": ROUTER, "r2": ROUTER}
    expected |= dict.fromkeys(("d1", "d2", "d3"), ROUTER)
    expected |= {"admin": ADMIN, "prometheus": {"certificates/monitor"}, "balancer": set()}
    assert {*BASE, *OVERLAY} - {"init", "grafana"} == expected.keys()
    issued = mounts("init")
    assert len(set(issued.values())) == len(issued)
    for service, secrets in expected.items():
        assert secrets_among(list(mounts(service))) == secrets
        assert all(mounts(service)[f"{DIRECTORY}/{name}"] == issued[f"{DIRECTORY}/{name}"] for name in secrets)
    assert BASE["init"]["network_mode"] == "none"


def test_the_pods_are_valid_and_mount_only_the_secrets_of_their_role(tmp_path: Path) -> None:
    import kubernetes_validate

    if not shutil.which("kubectl"):
        pytest.skip("needs kubectl")
    file = shutil.copytree(FILE.with_name("kubernetes"), tmp_path / "secure") / "kustomization.yaml"
    file.write_text(file.read_text().replace("# components: [objects]", "components: [objects, secure]"))
    built = subprocess.run(["kubectl", "kustomize", file.parent], capture_output=True, check=True, timeout=60).stdout
    owners = [found for found in yaml.safe_load_all(built) if found["kind"] in ("StatefulSet", "Deployment")]
    owners = [owner for owner in owners if owner["metadata"]["name"] != "rollout"]
    assert len(owners) == 7
    for owner in owners:
        kubernetes_validate.validate(owner, "1.33", strict=True)
        pod = owner["spec"]["template"]["spec"]
        [container] = pod["containers"]
        paths, names = {
            "node": (NODE, {"node", "root-key"}),
            "router": (ROUTER, {"router", "access", "root-key"}),
            "admin": (ADMIN, {"operator", "access"}),
        }[container["name"]]
        assert secrets_among([mount["mountPath"] for mount in container["volumeMounts"]]) == paths
        secrets = [volume["secret"] for volume in pod["volumes"] if "secret" in volume]
        assert {secret["secretName"].removeprefix("trizone-") for secret in secrets} == names
        for init_container in pod.get("initContainers", ()):
            assert {"name": "INIT", "value": "python -m deploy.secure"} in init_container["env"]
            assert "exec ${INIT:-trizone init} --config" in init_container["args"][0]
        if container["name"] == "node":
            assert container["livenessProbe"]["exec"]["command"] == OVERLAY["n1"]["healthcheck"]["test"][1:]
        if container["name"] == "router":
            assert container["readinessProbe"]["httpGet"]["scheme"] == "HTTPS"


def test_prometheus_has_the_same_targets_with_and_without_tls() -> None:
    plain, secure = (
        yaml.safe_load((FILE.parent / "monitoring" / name).read_text())
        for name in ("prometheus.yml", "prometheus-secure.yml")
    )
    for job in secure["scrape_configs"][:3]:
        assert job.pop("scheme") == "https"
        assert job.pop("tls_config")["key_file"] == f"{DIRECTORY}/certificates/monitor/tls.key"
    assert secure == plain


def prepare(directory: Path, *options: str) -> ClusterFolder:
    command = [sys.executable, "-m", "deploy.secure", "--config", SETTINGS_FILE, "--directory", directory / "secrets"]
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    environment = os.environ | {"PATH": path, "PYTHONPATH": str(FILE.parents[1])}
    subprocess.run([*command, *options], cwd=directory, env=environment, check=True, timeout=60)
    return ClusterFolder(directory / "data")


@pytest.mark.slow
def test_generated_certificates_are_valid_for_the_load_balancer_and_new_nodes(tmp_path: Path) -> None:
    options = [option.replace("${TRIZONE_HOSTS:-}", "db.example.com") for option in OVERLAY["init"]["command"][5:]]
    settings = prepare(tmp_path, *options).settings()
    assert settings.security.encryption == "all"
    assert read_accounts(settings).root_key
    for role, host in (("router", "balancer"), ("router", "db.example.com"), ("node", "3f9a1c2b7d4e")):
        certificates_of(settings, role).check(host)
    assert certificates_of(settings, "monitor").key_file.stat().st_mode & 0o777 == 0o640


@pytest.mark.slow
def test_pod_init_writes_secure_settings_but_generates_no_secrets(tmp_path: Path) -> None:
    security = prepare(tmp_path).settings().security
    assert (security.encryption, security.certificates) == ("all", str(tmp_path / "secrets" / "certificates"))
    assert security.access_file == str(tmp_path / "secrets" / "access" / "access.yaml")
    assert not (tmp_path / "secrets").exists()


def test_secure_flag_adds_the_secure_overlay_file_to_compose_up() -> None:
    command, _ = call(["docker-compose"], ["--secure", "--detach"], "image", SupportImages({}, {}))
    assert command[:8] == ["docker-compose", "--file", str(FILE), "--file", str(SECURE), "up", "--no-build", "--detach"]
