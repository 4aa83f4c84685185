"""The options and files from which routers, workers and cache nodes learn about their cluster."""

import argparse
from pathlib import Path

from dynamo.arns import use_account
from runtime.files import read_limited
from server.node_file import add_node_options
from topology.settings.account import qualified
from topology.settings.cluster import ClusterSettings
from topology.settings.loader import load_settings
from topology.settings.secret_values import revealed

CLUSTER_ID_FILE = "cluster-id"


def add_process_options(parser: argparse.ArgumentParser, kind: str) -> None:
    parser.add_argument(
        "--config",
        type=Path,
        required=True,
        help="path of the resolved cluster.yaml; the cluster-id file must be in the same directory",
    )
    parser.add_argument("--id", required=True, help=f"ID of this {kind} in cluster.yaml")
    add_node_options(parser)


def load_cluster(config: Path) -> tuple[ClusterSettings, str]:
    """Read the settings and the cluster id, and set the account of this process.

    Raises OSError, SettingsError and ValueError with messages for users.
    """
    settings = revealed(load_settings(read_limited(config), config.name), config.parent)
    cluster_id = (config.parent / CLUSTER_ID_FILE).read_text(encoding="utf-8").strip()
    if not cluster_id:
        raise ValueError(f"{config.parent / CLUSTER_ID_FILE} is empty")
    use_account(settings.account_id)
    return settings, qualified(cluster_id, settings.account_id)
