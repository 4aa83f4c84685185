"""Command-line argument types that nodes and routers share."""

import argparse

from topology.base.addresses import split_address


def address_argument(text: str) -> str:
    try:
        split_address(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from error
    return text
