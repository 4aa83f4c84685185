"""The context of one Application Auto Scaling request: target lookup, authorization and table changes."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from access.callers import Caller, Need
from dynamo.arns import table_arn
from dynamo.errors import DynamoError, validation
from router.access.needs import request_tag_keys, resource_tag_keys, tag_name_keys
from router.operations.change_table import TableChange
from runtime.json_type import Json
from services.auto_scaling.targets import NAMESPACE, Address, Target, parse_address, target_arn, target_of, targets_of
from services.global_tables.groups import change_same_table
from services.jobs.cluster import Cluster
from topology.catalog.global_tables import replicas_of
from topology.catalog.tables import TableInfo


@dataclass(frozen=True, slots=True)
class ScalingCall:
    """One request, created after the catalog was confirmed to be current. Its methods raise DynamoError."""

    cluster: Cluster
    caller: Caller
    region: str
    operation: str
    request: Json

    def address(self) -> Address:
        address = parse_address(self.request["ResourceId"], self.request["ScalableDimension"])
        if address is None:
            raise validation("Unsupported service namespace, resource type or scalable dimension")
        return address

    def find(self, address: Address) -> Target | None:
        table = self.cluster.copy.tables.find(self.region, address.table_name)
        return None if table is None else target_of(table, address)

    def targets(self) -> list[Target]:
        """Return the region's targets that are registered or have activities."""
        tables = self.cluster.copy.tables.by_id.values()
        return [target for table in tables if table.region == self.region for target in targets_of(table)]

    def require(self, resource: str, target: Target | None = None) -> None:
        self._require([self._need(self.operation, resource, target)])

    def require_change(self, address: Address, target: Target | None) -> None:
        """Require the permissions to change a target or its policy, whether or not the target exists."""
        arn = target.arn if target is not None and target.stored else target_arn(self.region, "*")
        needs = [self._need(self.operation, arn, target)]
        if self.request.get("Tags"):
            needs.append(self._need("TagResource", arn, target))
        if self.operation == "RegisterScalableTarget":
            table = table_arn(self.region, address.table_name)
            needs += [Need("dynamodb:DescribeTable", table), Need("dynamodb:UpdateTable", table)]
        if target is not None and target.is_write and (group := target.table.global_table) is not None:
            needs += [Need("dynamodb:UpdateTable", table_arn(one, address.table_name)) for one in replicas_of(group)]
        self._require(needs)

    def _need(self, action: str, resource: str, target: Target | None) -> Need:
        request = self.request
        keys = {**request_tag_keys(request.get("Tags", {}).items()), **tag_name_keys(request.get("TagKeys", ()))}
        if target is not None:
            keys |= resource_tag_keys(target.stored.get("Tags", {}).items())
        if resource != "*" and "ScalableDimension" in request:
            keys["application-autoscaling:service-namespace"] = (NAMESPACE,)
            keys["application-autoscaling:scalable-dimension"] = (request["ScalableDimension"],)
        return Need(f"application-autoscaling:{action}", resource, keys)

    def _require(self, needs: list[Need]) -> None:
        self.cluster.authorizer.require(self.caller, needs, self.region)

    async def change(
        self, target: Target | None, plan: Callable[[Target], TableChange | None], missing: DynamoError
    ) -> None:
        """Apply `plan` to the target's latest state. Raises `missing` if its table or index is gone."""
        if target is None:
            raise missing

        def plan_table(table: TableInfo) -> TableChange | None:
            if (current := target_of(table, target.address)) is None:
                raise missing
            return plan(current)

        try:
            await change_same_table(self.cluster, target.table, plan_table)
        except DynamoError as error:
            if error.code not in ("ResourceInUseException", "ResourceNotFoundException") or error is missing:
                raise
            await self.cluster.confirm()
            if self.find(target.address) is None:
                raise missing from error
            raise DynamoError("ConcurrentUpdateException", error.message) from error


Handler = Callable[[ScalingCall], Awaitable[Json]]


def not_found(problem: str, address: Address, more: str = "") -> DynamoError:
    return DynamoError(
        "ObjectNotFoundException",
        f"{problem} for service namespace: {NAMESPACE}, resource ID: {address.resource_id}, "
        f"scalable dimension: {address.dimension}{more}",
    )
