"""The drivers that send the load tester's requests to the database. See ../OVERVIEW.md."""

from collections.abc import Sequence

from load.drivers.base import OPEN, Access, Driver
from load.drivers.http import HttpDriver
from load.drivers.signing import aws_credentials, signing_writer

VIAS = ("http", "sdk")


async def make_driver(via: str, endpoints: Sequence[str], *, region: str, sign: bool, access: Access = OPEN) -> Driver:
    """Create the driver named by `via`. The SDK is imported only if it is selected. Raises DriverUnavailable."""
    if via == "sdk":
        from load.drivers.sdk import SdkDriver

        return await SdkDriver.open(endpoints, region, access)
    write = None
    if (own := access.credentials) is not None:
        write = signing_writer(endpoints[0], region, lambda: own)
    elif sign:
        write = signing_writer(endpoints[0], region, aws_credentials())
    return HttpDriver(endpoints, write, access.ca_file)
