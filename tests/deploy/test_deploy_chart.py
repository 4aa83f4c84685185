"""The Helm chart is valid, its values take effect, and the Kustomize files describe the same cluster."""

import json
import re
import shutil
import subprocess

import pytest
import yaml

from scripts.generate_kustomize import CHART, FILES, FOLDER, generated
from topology.settings.loader import load_settings
from wire.tls_roles import ANY_HOST, ROLES, role_in

pytestmark = [pytest.mark.integration, pytest.mark.slow, pytest.mark.rotating("deploy")]

S3 = "archive.s3.url=s3://backups,archive.s3.endpoint=http://s3.shop,archive.s3.credentialsSecret=s3"
EVERYTHING = f"security.enabled=true,dax.enabled=true,monitoring.enabled=true,image.pullSecrets[0]=registry,{S3}"


@pytest.fixture(scope="module")
def helm(program):
    def run(command, values, *options):
        arguments = [program("helm"), command, CHART, "--namespace=shop", "--set", values, *options]
        return subprocess.run(arguments, capture_output=True, text=True, check=False, timeout=60)

    return run


def by_name(text):
    documents = filter(None, yaml.load_all(text, yaml.CSafeLoader))
    return {f"{document['kind']}/{document['metadata']['name']}": document for document in documents}


@pytest.fixture(scope="module")
def render(helm):
    def objects(values="", *options):
        done = helm("template", values, *options)
        assert done.returncode == 0, done.stderr
        return by_name(done.stdout)

    return objects


def settings_in(objects):
    return load_settings(objects["ConfigMap/trizone"]["data"]["cluster.yaml"], "cluster.yaml")


def templates(objects):
    return {name: found["spec"]["template"] for name, found in objects.items() if found["kind"] == "StatefulSet"}


@pytest.mark.parametrize("values", ["", "singleMachine=true", f"{EVERYTHING},security.certManager=true"])
def test_the_chart_passes_the_linter(helm, values):
    done = helm("lint", values, "--strict")
    assert done.returncode == 0, done.stdout + done.stderr


def test_all_objects_match_the_published_schemas(render):
    import kubernetes_validate

    for name, found in render(f"{EVERYTHING},monitoring.enabled=false").items():
        if not name.endswith(("-b", "-c")):
            kubernetes_validate.validate(found, "1.33", strict=True)


@pytest.mark.parametrize(
    ("values", "reason"),
    [
        ("zones.c=zone-a", "three different zones"),
        ("zones.d=zone-d", "zones"),
        ("node.replicas.a=0", "replicas"),
        ("securty.enabled=true", "securty"),
        ("security.hosts[0]=db", "require security.enabled"),
        ("archive.s3.url=s3://backups", "requires archive.s3.endpoint"),
        (f"{S3},archive.volume.enabled=true", "not both"),
        (f"{S3},settings.s3.endpoint=http://other", "would override"),
        ("settings.archive.url=/tmp", "Use archive.volume"),
        ("settings.routers[0].id=r1", "must not list processes"),
        ("router.serviceAccount.annotations.role=archive", "requires router.serviceAccount.create"),
        ("router.serviceAccount.name=rollout", "another component"),
    ],
)
def test_invalid_helm_values_are_rejected_with_the_reason(helm, values, reason):
    assert reason in helm("template", values).stderr


def test_old_kubernetes_is_rejected_unless_the_chart_is_already_installed(helm, render):
    assert "requires Kubernetes 1.33 or later, not v1.32.9" in helm("template", "", "--kube-version=1.32.9").stderr
    assert render("", "--kube-version=1.32.9", "--is-upgrade") == render("", "--kube-version=1.33.0-eks-5d4a308")


def router_accounts(objects):
    return {templates(objects)[f"StatefulSet/router-{az}"]["spec"].get("serviceAccountName") for az in "abc"}


def test_the_routers_use_a_created_or_an_existing_service_account(render):
    created = render("router.serviceAccount.create=true,router.serviceAccount.annotations.role=archive")
    assert router_accounts(created) == {"router"}
    assert created["ServiceAccount/router"]["metadata"]["annotations"] == {"role": "archive"}
    existing = render("router.serviceAccount.name=archive")
    assert router_accounts(existing) == {"archive"}
    assert "ServiceAccount/archive" not in existing
    # With `helm upgrade --reuse-values`, the values of an earlier release have no such key.
    assert router_accounts(render("router.serviceAccount=null")) == {None}


def test_helm_values_are_rendered_into_a_valid_cluster_config(render):
    large = '--set-json=settings={"dax": {"item_cache_bytes": 8589934592}, "account_id": "011122223333"}'
    settings = settings_in(objects := render(EVERYTHING, large))
    assert (settings.dax.item_cache_bytes, settings.account_id) == (8 << 30, "011122223333")
    assert (settings.archive.url, settings.s3.credential_chain) == ("s3://backups", True)
    assert [f"Service/{node.host}" in objects for node in settings.dax.nodes] == 3 * [True]


def test_changing_a_setting_restarts_all_pods_but_scaling_restarts_none(render):
    before = templates(render(EVERYTHING))
    assert templates(render(f"{EVERYTHING},node.replicas.a=2,router.replicas.b=3")) == before
    changed = templates(render(f"{EVERYTHING},settings.logging.level=debug"))
    assert [changed[name] != before[name] for name in before] == 9 * [True]


def test_cert_manager_is_used_if_it_is_installed(render):
    values, installed = "security.enabled=true,security.hosts={db.example.com,10.0.0.5}", "-a=cert-manager.io/v1"
    assert "Issuer/trizone" not in render(values) | render(f"{values},security.certManager=false", installed)
    objects = render(f"{values},router.replicas.b=2", installed)
    specs = {role: objects[f"Certificate/trizone-{role}"]["spec"] for role in ROLES}
    assert all(role_in(spec["uris"], ()) == role for role, spec in specs.items())
    assert ANY_HOST in specs["node"]["dnsNames"]
    assert {"trizone.shop.svc.cluster.local", "router-b-1.router", "db.example.com"} <= set(specs["router"]["dnsNames"])
    assert "10.0.0.5" in specs["router"]["ipAddresses"]
    assert "--cert-manager" in objects["Job/prepare"]["spec"]["template"]["spec"]["containers"][0]["args"]


def test_prometheus_alerts_stay_silent_when_healthy_and_fire_on_failures(render, tmp_path):
    if not shutil.which("promtool"):
        pytest.skip("needs promtool")
    rules = render("monitoring.enabled=true")["PrometheusRule/trizone"]["spec"]
    # These metrics exist, because another test runs the dashboards' queries against a cluster.
    dashboards = (FOLDER.parent / "monitoring" / "dashboards.yaml").read_text()
    assert all(name in dashboards for name in re.findall(r"trizone_\w+", json.dumps(rules)))
    series = {
        'trizone_node_is_leader{%s,partition="1"}': "1+0x30 0+0x30",
        "trizone_router_catalog_version{%s}": "1+0x30 stale",
        'trizone_router_requests_total{%s,error=""}': "0+90x60",
        'trizone_router_requests_total{%s,error="ServiceUnavailable"}': "0+0x30 0+9x30",
        **{f'trizone_node_peers{{%s,az="{az}"}}': "2+0x30 stale" if az == "c" else "2+0x60" for az in "abc"},
        'trizone_node_follower_lag_entries{%s,follower="n4"}': "5+0x30 20000+0x30",
        'trizone_node_diverged{%s,partition="1"}': "0+0x30 1+0x30",
        'kubelet_volume_stats_available_bytes{%s,persistentvolumeclaim="data-node-a-0"}': "50+0x30 5+0x30",
        'kubelet_volume_stats_capacity_bytes{%s,persistentvolumeclaim="data-node-a-0"}': "100+0x60",
    }
    firing = 'count(ALERTS{alertstate="firing",namespace="shop"}) or vector(0)'
    test = {
        "interval": "1m",
        "input_series": [{"series": name % 'namespace="shop"', "values": values} for name, values in series.items()],
        "promql_expr_test": [
            {"expr": firing, "eval_time": at, "exp_samples": [{"labels": "{}", "value": count}]}
            for at, count in (("29m", 0), ("59m", len(rules["groups"][0]["rules"])))
        ],
    }
    (tmp_path / "rules.yaml").write_text(json.dumps(rules))
    (tmp_path / "test.yaml").write_text(json.dumps({"rule_files": ["rules.yaml"], "tests": [test]}))
    subprocess.run(["promtool", "test", "rules", tmp_path / "test.yaml"], check=True, timeout=60)


def test_the_generated_kustomize_files_are_up_to_date(program):
    stale = [file for file in FILES if (FOLDER / file).read_text() != generated(program("helm"), file)]
    assert not stale, "run `make kustomize`"


def comparable(value):
    """The value without the order of its lists of objects, and without the fields that only one tool sets."""
    if isinstance(value, dict):
        ignored = ("namespace", "replicas", "trizone.org/settings")
        return {key: comparable(value[key]) for key in sorted(value) if key not in ignored}
    if isinstance(value, list) and all(isinstance(member, dict) for member in value):
        return sorted(map(comparable, value), key=str)
    return value


@pytest.mark.parametrize(
    ("components", "values"), [("", ""), ("objects, secure", "archive.volume.enabled=true,security.enabled=true")]
)
def test_kustomize_builds_the_same_objects_as_the_helm_chart(render, program, tmp_path, components, values):
    file = shutil.copytree(FOLDER, tmp_path / "files") / "kustomization.yaml"
    file.write_text(
        f"{file.read_text()}components: [{components}]\ngeneratorOptions: {{disableNameSuffixHash: true}}\n"
    )
    built = by_name(subprocess.check_output([program("kubectl"), "kustomize", file.parent], timeout=60))
    chart = render(f"image.tag=dev,{values}", "--no-hooks")
    assert settings_in(built) == settings_in(chart)
    assert built.keys() - {"Namespace/trizone"} == chart.keys()
    for name in chart.keys() - {"ConfigMap/trizone"}:
        assert comparable(built[name] | {"metadata": name}) == comparable(chart[name] | {"metadata": name})
