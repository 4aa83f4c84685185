"""The settings, environment, directory and ports of temporary clusters."""

import os
import shutil
import socket

import pytest

from local.data_dir import temporary
from local.data_dir.folder import ClusterFolder
from local.settings.config_file import SHIPPED_CONFIG, read_settings
from local.settings.ports import PortClaims, free_ports
from local.start.options import StartOptions
from local.start.plans import plan_for, record_plan
from local.temporary.environment import redirected, with_other_services
from local.temporary.settings import for_tests
from services.triggers.names import Names
from topology.settings.loader import load_settings

pytestmark = pytest.mark.unit

CLUSTER = {"AWS_ENDPOINT_URL": "http://127.0.0.1:1", "AWS_REGION": "us-east-1", "AWS_DEFAULT_REGION": "us-east-1"}


def planned(tmp_path, text=None, **options):
    settings = read_settings(SHIPPED_CONFIG) if text is None else load_settings(text, "cluster.yaml")
    template = for_tests(settings, tmp_path, is_users_file=text is not None, adds_dax=options.get("dax", False))
    (wanted,) = plan_for(ClusterFolder(tmp_path / "data"), StartOptions(**options), template).wanted.values()
    return wanted


@pytest.mark.parametrize(
    ("text", "options", "expected"),
    [
        (None, {}, (1, "os")),
        ("partitions: {leaders: spread}", {}, (1, "os")),
        ("{partitions: {count: 6}, durability: sync}", {}, (6, "sync")),
        (None, {"partitions": 4, "durability": "sync"}, (4, "sync")),
        ("{partitions: {count: 6}, durability: sync}", {"partitions": 2, "durability": "os"}, (2, "os")),
    ],
)
def test_options_override_the_settings_file_which_overrides_the_defaults(tmp_path, text, options, expected):
    settings = planned(tmp_path, text, **options)
    assert (settings.partitions.count, settings.durability) == expected
    assert (len(settings.nodes), settings.partitions.replicas, settings.fault_injection.enabled) == (3, 3, True)


@pytest.mark.parametrize(
    ("text", "expected"), [(None, "one_az"), ("", "one_az"), ("partitions: {leaders: spread}", "spread")]
)
def test_temporary_cluster_places_all_leaders_in_one_az_by_default(tmp_path, text, expected):
    assert planned(tmp_path, text).partitions.leaders == expected


@pytest.mark.parametrize(
    ("text", "dax", "expected"),
    [
        (None, False, 60_000),
        (None, True, 5000),
        ("capacity: {save_interval_ms: 200}", False, 200),
        ("capacity: {scaling_period_s: 1}", False, 5000),
    ],
)
def test_capacity_history_is_saved_once_a_minute_by_default(tmp_path, text, dax, expected):
    assert planned(tmp_path, text, dax=dax).capacity.save_interval_ms == expected


def test_temporary_cluster_ignores_data_directories_named_in_the_settings_file(tmp_path):
    nodes = [f"{{id: n{n}, az: z{n}, port: 700{n}, metrics_port: 701{n}, data: /srv/n{n}}}" for n in (1, 2, 3)]
    settings = planned(tmp_path, f"nodes: [{', '.join(nodes)}]")
    assert [node.data_folder for node in settings.nodes] == ["nodes/n1", "nodes/n2", "nodes/n3"]
    assert settings.security.root_key_file == str(tmp_path / "keys" / "root.key")


def test_function_handler_paths_are_resolved_relative_to_the_settings_file(tmp_path):
    settings = load_settings("functions: [{name: count, target: 'count.py:handler'}]", "cluster.yaml")
    folder, options = ClusterFolder(tmp_path / "data"), StartOptions(config=tmp_path / "c.yaml", http_port=0)
    folder.path.mkdir()
    with PortClaims() as claims:
        record_plan(folder, plan_for(folder, options, settings), options, claims, print)
    assert Names(settings, folder.path).function("count").target == f"{tmp_path.resolve()}/count.py:handler"


def test_variables_that_point_to_aws_are_replaced_and_others_are_kept():
    real = {
        "AWS_PROFILE": "production",
        "AWS_SESSION_TOKEN": "token",
        "AWS_ENDPOINT_URL_DYNAMODB": "https://dynamodb.example",
        "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS": "true",
        "AWS_ENDPOINT_URL_S3": "http://127.0.0.1:9000",
    }
    result = redirected(real, CLUSTER, host="127.0.0.1", keeps_region=True)
    assert result.keys().isdisjoint({"AWS_PROFILE", "AWS_SESSION_TOKEN", "no_proxy"})
    assert result["AWS_ENDPOINT_URL_DYNAMODB"] == result["AWS_ENDPOINT_URL"] == CLUSTER["AWS_ENDPOINT_URL"]
    assert result["AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"] == "false"
    assert result["AWS_ENDPOINT_URL_S3"] == real["AWS_ENDPOINT_URL_S3"]


def test_ca_bundle_is_also_exported_for_nodejs_clients():
    assert "NODE_EXTRA_CA_CERTS" not in redirected({}, CLUSTER, host="127.0.0.1", keeps_region=True)
    result = redirected({}, CLUSTER | {"AWS_CA_BUNDLE": "ca.pem"}, host="127.0.0.1", keeps_region=True)
    assert result["NODE_EXTRA_CA_CERTS"] == "ca.pem"


@pytest.mark.parametrize(("keeps_region", "expected"), [(True, "eu-west-1"), (False, "us-east-1")])
def test_aws_region_variable_is_kept_if_the_cluster_serves_that_region(keeps_region, expected):
    result = redirected({"AWS_DEFAULT_REGION": "eu-west-1"}, CLUSTER, host="127.0.0.1", keeps_region=keeps_region)
    assert (result["AWS_REGION"], result["AWS_DEFAULT_REGION"]) == (expected, expected)


@pytest.mark.parametrize(("direct", "expected"), [("", "127.0.0.1"), ("intranet", "intranet,127.0.0.1"), ("*", "*")])
def test_temporary_cluster_address_is_added_to_no_proxy(direct, expected):
    result = redirected(
        {"HTTP_PROXY": "http://proxy", "NO_PROXY": direct}, CLUSTER, host="127.0.0.1", keeps_region=True
    )
    assert (result["no_proxy"], result["NO_PROXY"]) == (expected, expected)


def temporary_directory(parent, name):
    directory = parent / f"{temporary.PREFIX}{name}"
    with temporary.create(directory):
        (directory / "data" / "us-east-1").mkdir(parents=True)
    return directory


def test_cleanup_keeps_a_copy_made_of_a_temporary_cluster_directory(tmp_path):
    original = temporary_directory(tmp_path, "a")
    copy = shutil.copytree(original, tmp_path / f"{temporary.PREFIX}copy")
    assert ClusterFolder(original / "data").is_temporary
    assert ClusterFolder(original / "data" / "us-east-1").is_temporary
    assert not ClusterFolder(copy / "data").is_temporary
    temporary.remove(copy)
    temporary.remove_abandoned(tmp_path)
    assert os.listdir(tmp_path) == [copy.name]
    assert (copy / "data").exists()


def test_cleanup_deletes_only_directories_of_abandoned_temporary_clusters(tmp_path):
    _, detached, owned = (temporary_directory(tmp_path, name) for name in ("abandoned", "detached", "owned"))
    temporary.detach(detached)
    with temporary.locked(owned):
        temporary.remove_abandoned(tmp_path)
    assert sorted(tmp_path.iterdir()) == [detached, owned]


def test_clusters_that_start_together_choose_different_ports(tmp_path):
    def choose(claims):
        return free_ports(tmp_path, "127.0.0.1", 2, (), claims.claim)

    with PortClaims() as first, PortClaims() as second:
        port = choose(first)
        assert choose(first) == port
        assert abs(choose(second) - port) >= 2
        # A claim does not keep the cluster's own process from listening.
        socket.create_server(("127.0.0.1", port)).close()
    with PortClaims() as later:
        assert choose(later) == port


@pytest.mark.parametrize(("secret", "expected"), [("local", "minio"), ("of-root", "of-root")])
def test_existing_aws_credentials_are_kept_unless_the_cluster_requires_authentication(secret, expected):
    given = {"AWS_ACCESS_KEY_ID": "minio", "AWS_SECRET_ACCESS_KEY": "minio", "HTTP_PROXY": "http://proxy.test"}
    own = redirected(given, CLUSTER | {"AWS_SECRET_ACCESS_KEY": secret}, host="127.0.0.1", keeps_region=True)
    result = with_other_services(own, given, "http://s3.test:9000")
    assert (result["AWS_ENDPOINT_URL"], result["AWS_SECRET_ACCESS_KEY"]) == ("http://s3.test:9000", expected)
    assert result["AWS_ENDPOINT_URL_DYNAMODB"] == CLUSTER["AWS_ENDPOINT_URL"]
    assert result["NO_PROXY"] == "127.0.0.1,s3.test"
