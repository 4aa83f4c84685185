"""Ties the nodes' directories to the data directory that they are in, wherever it has been copied or moved.

Earlier releases stored them as absolute paths, which in a copy lead to the original's data.
"""

from pathlib import Path

from topology.settings.cluster import ClusterSettings


def with_own_nodes(stored: ClusterSettings, directory: Path) -> ClusterSettings:
    """Return the settings that are `stored` in `directory`, with relative paths for the nodes inside it."""
    nodes = tuple(node.model_copy(update={"data": _relative(node.data, directory)}) for node in stored.nodes)
    return stored.model_copy(update={"nodes": nodes})


def _relative(data: str, directory: Path) -> str:
    for home in Path(data).parents if Path(data).is_absolute() else ():
        relative = Path(data).relative_to(home)
        was_copied = (home / "cluster-id").exists() and (directory / relative).parent.is_dir()
        if was_copied or (not home.exists() and (directory / relative).is_dir()):
            return str(relative)
    return data
