"""The accounts of the throttled tables that this router has served, kept in step with the catalog."""

from collections.abc import Mapping

from dynamo.indexes import IndexDefinition, IndexState
from router.capacity.account import Account, AccountContext
from router.capacity.buckets import Terms
from router.routing.catalog_copy import CatalogCopy
from router.routing.partition_map import PartitionMap
from topology.catalog.capacity import capacity_of
from topology.catalog.tables import TableInfo
from topology.catalog.throttling import Switch, Switches
from topology.settings.capacity import CapacitySettings


class TableAccounts:
    """The capacity accounts of a table and its global and vector indexes.

    If the throttling switch is frozen, only the table or index that the switch names has accounts.
    """

    def __init__(self, table: TableInfo, switch: Switch, parents: Mapping[int, int]) -> None:
        self.table = table
        self.switch = switch
        self.parents = parents
        # With vector indexes, a put can cost less than the size of its record. Only the leader measures that cost.
        self.has_vectors = bool(table.vector_indexes)
        # Keyed by the id of the table or index.
        self.reads: dict[int, Account] = {}
        self.writes: Account | None = None
        self.index_writes: list[Account] = []

    def all(self) -> list[Account]:
        return [*self.reads.values(), *self.index_writes, *([] if self.writes is None else [self.writes])]


class Throttle:
    def __init__(self, copy: CatalogCopy, settings: CapacitySettings, context: AccountContext) -> None:
        self._copy = copy
        self._settings = settings
        self._context = context
        # Used to detect changes. Every new catalog and every newly reported split replaces the map.
        self._partition_map = copy.partition_map
        # None while no table is throttled.
        self._switches: Switches | None = None
        self._tables: dict[int, TableAccounts] = {}
        self._apply_catalog()

    def accounts_of(self, table_id: int) -> TableAccounts | None:
        """Return the table's accounts, or None if the table is not throttled. Hot path."""
        if self._copy.partition_map is not self._partition_map:
            self._apply_catalog()
        if self._switches is None:
            return None
        accounts = self._tables.get(table_id)
        return accounts if accounts is not None else self._open(table_id, None)

    def is_on(self, table: TableInfo) -> bool:
        """Whether a table is throttled. Unlike `accounts_of`, it changes nothing, so threads may call it."""
        return Switches(self._copy.catalog, setting=self._settings.throttling).of(table) is not None

    def _apply_catalog(self) -> None:
        self._partition_map, catalog = self._copy.partition_map, self._copy.catalog
        switches = Switches(catalog, setting=self._settings.throttling)
        self._switches = switches if switches.is_any_on else None
        earlier, self._tables = self._tables, {}
        for table_id, before in earlier.items():
            accounts = self._open(table_id, before)
            if accounts is not before:
                kept = [] if accounts is None else accounts.all()
                for account in before.all():
                    if account not in kept:
                        account.close()

    def _open(self, table_id: int, before: TableAccounts | None) -> TableAccounts | None:
        table, partition_map = self._copy.tables.by_id.get(table_id), self._copy.partition_map
        if table is None or partition_map is None or self._switches is None:
            return None
        if (switch := self._switches.of(table)) is None:
            return None
        if before is not None and before.switch != switch:
            before = None
        if before is not None and before.table is table and before.parents == partition_map.parents:
            self._tables[table_id] = before
            return before
        accounts = self._tables[table_id] = TableAccounts(table, switch, partition_map.parents)
        known = {(one.resource_id, one.terms.capacity.is_write): one for one in (before.all() if before else [])}
        indexes: list[IndexDefinition | None] = [None]
        indexes += [one for one in table.global_indexes + table.vector_indexes if one.state is not IndexState.DELETING]
        for index in indexes:
            self._add(accounts, index, known, partition_map)
        return accounts

    def _add(
        self,
        accounts: TableAccounts,
        index: IndexDefinition | None,
        known: dict[tuple[int, bool], Account],
        partition_map: PartitionMap,
    ) -> None:
        table, switch = accounts.table, accounts.switch
        resource_id = table.table_id if index is None else index.index_id
        if resource_id != (switch.index_id or table.table_id):
            if switch.is_frozen:
                return
            switch = Switch(switch.number, switch.since_ms)
        vector = None if index is None else index.vector
        # The key ranges of a vector index do not depend on partitions.
        splits = tuple(partition_map.parents.items()) if vector is None else ()
        for is_write in (False, True):
            capacity = capacity_of(table, index, is_write=is_write)
            terms = Terms(
                capacity, switch, self._settings, partition_map.founding_count, partition_map.version, splits, vector
            )
            account = known.get((resource_id, is_write)) or Account(resource_id, terms, self._context)
            account.change_terms(terms)
            if not is_write:
                accounts.reads[resource_id] = account
            elif index is None:
                accounts.writes = account
            else:
                accounts.index_writes.append(account)
