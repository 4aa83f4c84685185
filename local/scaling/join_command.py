"""The command line of a node that joins a cluster on another machine, for `trizone node add --join`.

The node validates its other options itself, but accepts any AZ, so this module catches a misspelled AZ.
"""

import os
from collections.abc import Mapping, Sequence
from contextlib import closing, suppress
from pathlib import Path

import grpc

from local.base.errors import EXIT_USAGE, CommandError
from local.base.processes import module_command
from local.data_dir.folder import ClusterFolder
from local.data_dir.member_record import zone_for_node
from local.scaling.resize import check_az
from local.security.root_key import refuse_inside
from runtime.root_key import VARIABLE, root_key_path
from topology.base.addresses import split_address
from topology.settings.certificates import certificates_in, remembered_directory
from wire import catalog_pb2, data_pb2
from wire.channels import Channels
from wire.services import ADMIN_STATUS
from wire.tls import Certificates
from wire.tls_roles import NODE

TIMEOUT_S = 5.0


def join_command(
    data: Path, seeds: Sequence[str], az: str, options: Mapping[str, str], *, is_new_az: bool
) -> list[str]:
    """Return the node's command line, with the extra `options`. Raises CommandError for a bad address or unknown AZ."""
    try:
        for seed in seeds:
            split_address(seed)
    except ValueError as error:
        hint = "pass the address of a node, as shown by `trizone node list`, such as --join 10.0.0.5:7101"
        raise CommandError(str(error), hint=hint, exit_code=EXIT_USAGE) from error
    if os.environ.get(VARIABLE):
        refuse_inside(root_key_path(), data)
    certificates = certificates_in(options.get("--certificates") or remembered_directory(data), NODE)
    known = ClusterFolder(data).joined_node()
    if (known is None or known.stage == "removed") and (layout := _layout_at(seeds, certificates)).nodes:
        az = az or zone_for_node(layout)
        check_az(az, {node.az for node in layout.nodes}, is_new=is_new_az, option="--new-az")
    named = {"--data": str(data), "--az": az, **options}
    arguments = [f"{name}={value}" for name, value in named.items() if value]
    return module_command("node", *arguments, *(f"--join={seed}" for seed in seeds))


def _layout_at(seeds: Sequence[str], certificates: Certificates | None) -> catalog_pb2.Catalog:
    """Return the cluster's layout from a seed node, or an empty one if no seed responds.

    Unreachable seeds are not an error here, because the new node reports them when it tries to join.
    """
    with closing(Channels({seed: seed for seed in seeds}, certificates)) as channels:
        for call in channels.start(ADMIN_STATUS, data_pb2.StatusRequest(), data_pb2.NodeStatus, TIMEOUT_S).values():
            with suppress(grpc.RpcError):
                status: data_pb2.NodeStatus = call.result()
                return status.layout
    return catalog_pb2.Catalog()
