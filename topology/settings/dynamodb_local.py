"""The section of cluster.yaml that makes routers behave like DynamoDB Local where it differs from DynamoDB."""

from typing import Final

from topology.settings.values import SparseSection

# The default region of the commands and the console, so that they need no --region.
SHARED_REGION: Final = "us-east-1"


class DynamoDbLocalSettings(SparseSection):
    """The `dynamodb_local` section, which the single-container image (deploy.single) sets."""

    shared_db: bool = False
    reject_ping: bool = False
    accept_empty_parameters: bool = False

    omitted_keys = ("accept_empty_parameters",)
