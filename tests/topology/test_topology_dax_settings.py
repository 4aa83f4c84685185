"""The `dax` section of cluster.yaml."""

import pytest
import yaml

from topology.settings.loader import SettingsError, load_settings

pytestmark = pytest.mark.unit

NODE = "{id: c1, az: az-a, port: 9000, peer_port: 9001, metrics_port: 9002%s}"


@pytest.mark.parametrize("text", ["dax:", "dax: {}", "dax: true", "dax: {item_ttl_ms: 5}", "dax: {nodes: }"])
def test_dax_section_defaults_to_one_cache_node_in_each_zone(text):
    settings = load_settings(text, "cluster.yaml")
    assert [(node.id, node.az) for node in settings.dax.nodes] == [("d1", "az-a"), ("d2", "az-b"), ("d3", "az-c")]
    assert settings.dax_endpoint_of(settings.dax.nodes[0]) == "dax://127.0.0.1:8111"


@pytest.mark.parametrize("text", ["", "dax: false", "dax: {nodes: []}", "dax: {nodes: [], item_ttl_ms: 5}"])
def test_dax_stays_disabled_after_settings_are_saved_and_reloaded(text):
    written = yaml.safe_dump(load_settings(text, "cluster.yaml").model_dump(mode="json"))
    assert load_settings(written, "cluster.yaml").dax.nodes == ()
    assert ("dax:" in written) == ("item_ttl_ms" in text)


def test_item_and_query_cache_ttls_default_to_five_minutes():
    dax = load_settings("dax:", "cluster.yaml").dax
    assert (dax.item_ttl_ms, dax.query_ttl_ms) == (300_000, 300_000)


def test_the_built_in_cache_nodes_use_the_zones_of_the_storage_nodes():
    nodes = [{"id": f"n{n}", "az": az, "port": 100 + n, "metrics_port": 200 + n} for n, az in enumerate("xxyzw")]
    settings = load_settings(yaml.safe_dump({"nodes": nodes, "dax": None}), "cluster.yaml")
    assert [node.az for node in settings.dax.nodes] == ["x", "y", "z"]


def test_dax_endpoint_uses_the_advertised_address_and_the_tls_scheme():
    node = NODE % ", advertised_address: '::1', advertised_port: 80"
    settings = load_settings(f"security: {{certificates: certs}}\ndax: {{nodes: [{node}]}}", "cluster.yaml")
    assert settings.dax_endpoint_of(settings.dax.node("c1")) == "daxs://[::1]:80"


@pytest.mark.parametrize(
    ("section", "message"),
    [
        ("maybe", "dax: "),
        ("{name: MyCache}", "dax.name: must be 1 to 20 characters of a-z, 0-9 and -, beginning with a letter"),
        ("{role: 'arn:aws:iam::000000000000:role/cache'}", "dax.role: must be the name of a role, not its ARN"),
        ("{item_ttl: 5}", 'did you mean "item_ttl_ms"'),
        (f"{{nodes: [{NODE % ', advertised_address: cache.example'}]}}", "must be an IP address"),
        (f"{{nodes: [{NODE % ', advertised_address: 0.0.0.0'}]}}", "must be an IP address"),
        (f"{{nodes: [{NODE.replace('c1', 'r1') % ''}]}}", "dax.nodes[0].id: 'r1' is already the id of routers[0]"),
        (f"{{nodes: [{NODE.replace('9001', '8000') % ''}]}}", "is already used by routers[0].http_port"),
    ],
)
def test_invalid_dax_setting_is_reported_with_its_line_and_cause(section, message):
    with pytest.raises(SettingsError) as caught:
        load_settings(f"\ndax: {section}", "cluster.yaml")
    assert str(caught.value).startswith("cluster.yaml:2: ")
    assert message in str(caught.value)
