"""A simulated user who encrypts tables, changes their KMS keys and rotates the root key during the faults.

Invariant: after the faults, every table becomes encrypted within a bounded time.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any

from dynamo.errors import DynamoError
from runtime.json_type import Json
from services.encryption.admin_api import rotate_root_key
from services.jobs.cluster import Cluster as RouterCluster
from services.kms.key_api import create_key
from services.kms.port import KmsUnavailable
from simulation.base.knobs import ROUTERS, Encryption
from simulation.base.loop import ProcessDied, run_on
from simulation.base.world import World
from simulation.cluster.assembly import Cluster
from simulation.faults.moves import Operator
from testbed.workloads.port import RequestOutcome
from topology.catalog.tables import SYSTEM_REGION
from topology.settings.security import SecuritySettings
from wire import catalog_pb2 as pb
from wire import data_pb2, services

# These times are in seconds, and are scaled by `Knobs.pace`.
_PAUSE_S = (0.2, 2.0)
_POLL_S = 0.2
_FINISH_BOUND_S = 60.0
# Extra time for leases and other waits that do not scale with `Knobs.pace`.
_TIMERS_S = 90.0
_REQUEST_TIMEOUT_S = 40.0
_MANAGED_KEY = {"Enabled": True, "SSEType": "KMS"}
_REFUSALS = ("ResourceInUse", "ResourceNotFound", "LimitExceeded", "ValidationException")


class KeyChanges:
    def __init__(self, cluster: Cluster, operator: Operator) -> None:
        self._operator = operator
        self.key_changes = self.rotations = 0
        self._cluster = cluster
        self._knobs = cluster.knobs
        self._rng = cluster.world.random_stream("encryption")
        self._task: asyncio.Task[None] | None = None
        self._is_stopped = False
        self._waiting_for = "a response"
        if self._knobs.encryption is Encryption.KEY:
            self._encrypt_new_tables()

    def begin(self) -> None:
        if self._knobs.encryption is not Encryption.NONE:
            self._task = self._cluster.clients.loop.create_task(self._run(), name="encryption")

    def stop(self) -> None:
        """Stop changing keys. Tables that are not encrypted yet will still be encrypted."""
        self._is_stopped = True

    def finish(self, world: World) -> None:
        """Run the simulation until all tables are encrypted. Raises Violation."""
        if self._task is None:
            return
        bound_s = _FINISH_BOUND_S * self._knobs.pace + _TIMERS_S
        world.run_until(world.now + bound_s, self._task.done)
        if not self._task.done():
            raise self._cluster.world.violation(f"encryption has not finished in {bound_s:.0f} s: {self._waiting_for}")
        self._task.result()

    async def _run(self) -> None:
        if self._knobs.encryption in (Encryption.ALL_LATER, Encryption.KEY_LATER):
            await asyncio.sleep(self._rng.uniform(0.0, self._knobs.faults_end_s / 2))
            self._cluster.world.trace_event("encryption is enabled")
            if self._knobs.encryption is Encryption.ALL_LATER:
                await self._restart_routers_encrypting_all()
        while not self._is_stopped:
            await self._encrypt_existing_tables()
            await asyncio.sleep(self._rng.uniform(*_PAUSE_S) * self._knobs.pace)
            if self._rng.random() < 0.3:
                self._cluster.world.trace_event("the root key is rotated")
                self.rotations += bool(await self._call(lambda cluster: rotate_root_key(cluster, {"Generate": True})))
            elif tables := self._tables():
                await self._change_key(self._rng.choice(tables))
        while reason := self._pending_work():
            self._waiting_for = reason
            await self._encrypt_existing_tables()
            await self._remove_lost_nodes()
            await asyncio.sleep(_POLL_S * self._knobs.pace)

    def _tables(self) -> list[pb.Table]:
        catalog = self._cluster.newest_catalog() or pb.Catalog()
        return [table for table in catalog.tables if table.region != SYSTEM_REGION and table.state == pb.TABLE_ACTIVE]

    def _pending_work(self) -> str:
        if (catalog := self._cluster.newest_catalog()) is None:
            return "there is no catalog"
        for table in catalog.tables:
            is_due = table.region != SYSTEM_REGION or catalog.encryption.root_key_id
            if is_due and table.encryption != pb.ENCRYPTED and table.state != pb.TABLE_DELETING:
                return f"table {table.name} is {pb.EncryptionState.Name(table.encryption)}"
        return ""

    # ------------------------------------------------------------------ the changes
    def _encrypt_new_tables(self) -> None:
        self._cluster.clients.table_options = {"SSESpecification": _MANAGED_KEY}

    async def _restart_routers_encrypting_all(self) -> None:
        for router in self._cluster.routers.values():
            router.settings = router.settings.model_copy(update={"security": SecuritySettings(encryption="all")})
            router.crash()
            await asyncio.sleep(self._rng.uniform(*_PAUSE_S))

    async def _encrypt_existing_tables(self) -> None:
        if self._knobs.encryption in (Encryption.KEY, Encryption.KEY_LATER):
            self._encrypt_new_tables()
            for table in self._tables():
                if table.encryption == pb.NOT_ENCRYPTED:
                    await self._update(table, _MANAGED_KEY)

    async def _remove_lost_nodes(self) -> None:
        """Remove lost nodes, which block encryption because they could return with plaintext on their disks."""
        machines = self._cluster.machines
        for node in (self._cluster.newest_catalog() or pb.Catalog()).nodes:
            if node.lost and node.id not in machines and node.state != pb.NODE_LEAVING:
                request = pb.ChangeNode(node_id=node.id, change=pb.REMOVE_NODE)
                contacted = self._rng.choice(list(machines))
                await self._operator.call(contacted, services.ADMIN_SET_NODE, request, data_pb2.NodeReply)

    async def _change_key(self, table: pb.Table) -> None:
        """Switch the table to a new customer managed key, the AWS managed key, or the AWS owned key."""
        specification = self._rng.choice((_MANAGED_KEY, {"Enabled": False}))
        # Global tables get no customer managed key, because adding a replica would then require a key for it.
        if self._rng.random() < 0.5 and not self._knobs.regions.own:
            created = await self._call(lambda cluster: create_key(cluster, table.region, {}))
            if not created:
                return
            specification = _MANAGED_KEY | {"KMSMasterKeyId": created["KeyMetadata"]["Arn"]}
        await self._update(table, specification)

    async def _update(self, table: pb.Table, specification: dict[str, Any]) -> None:
        request = {"TableName": table.name, "SSESpecification": specification}
        response = await self._cluster.clients.send(
            self._rng.choice(ROUTERS), "UpdateTable", request, _REQUEST_TIMEOUT_S
        )
        if response.outcome is RequestOutcome.ERROR and not response.code.startswith(_REFUSALS):
            raise self._cluster.world.violation(f"UpdateTable {request} failed with {response.code}")
        self.key_changes += response.is_ok

    async def _call(self, handler: Callable[[RouterCluster], Awaitable[Json]]) -> Json:
        """Run a KMS or admin handler on a random router. Return its response, or an empty dict if it failed."""
        if (router := self._cluster.routers[self._rng.choice(ROUTERS)].process) is None:
            return {}

        async def handle() -> Json:
            with suppress(DynamoError, KmsUnavailable):
                return await handler(router.core.cluster)
            return {}

        with suppress(TimeoutError, ProcessDied):
            async with asyncio.timeout(_REQUEST_TIMEOUT_S):
                return await run_on(router.loop, handle())
        return {}
