"""The absolute paths that earlier releases stored for nodes, after the data directory was copied or moved."""

import pytest

from local.data_dir.relocation import with_own_nodes
from testbed.harness.settings import settings_text
from topology.settings.loader import load_settings

pytestmark = pytest.mark.unit


@pytest.mark.parametrize(
    ("stored", "expected"),
    [
        pytest.param("here/nodes/n1", "nodes/n1", id="in place"),
        pytest.param("original/nodes/n1", "nodes/n1", id="copied"),
        pytest.param("original/inside", "inside", id="copied, with a chosen name"),
        pytest.param("gone/nodes/n1", "nodes/n1", id="moved"),
        pytest.param("disk/nodes/n1", None, id="on another disk"),
        pytest.param("gone/n1", None, id="on a missing disk"),
        pytest.param("original/disks/n1", None, id="below an unrelated cluster"),
    ],
)
def test_only_nodes_inside_a_data_directory_follow_it(tmp_path, stored, expected):
    for name in ("here", "original", "disk"):
        (tmp_path / name / "nodes" / "n1").mkdir(parents=True)
    for name in ("here", "original"):
        (tmp_path / name / "cluster-id").touch()
    text = settings_text(nodes=3, routers=1, overrides={}, data_folders={"n1": tmp_path / stored})
    settings = with_own_nodes(load_settings(text, "cluster.yaml"), tmp_path / "here")
    assert settings.node("n1").data == (expected or str(tmp_path / stored))
