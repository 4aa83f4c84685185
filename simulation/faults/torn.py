"""The TORN fault: kills a transaction's router or a leader of one of its partitions, and may strike again later.

It strikes only while a partition has voted yes and has not yet committed or aborted. The later strikes are aimed at the
leaders that take over the transaction.
"""

import random

from simulation.base.world import World
from simulation.cluster.machine import Machine
from simulation.cluster.router import RouterMachine
from simulation.safety.transactions import TransactionChecks, leaders_of

# Delay limits from a vote to the first crash, which then hits before the response, after it, or during the commits.
_STRIKE_AFTER_S = (0.0, 0.0005, 0.01)
# The interval and the maximum number of polls for a successor.
_POLL_S = 0.02
_POLLS_MAX = 100
_RESTART_S = (0.01, 0.5)


class TornTransactions:
    def __init__(
        self,
        world: World,
        machines: dict[str, Machine],
        routers: dict[str, RouterMachine],
        checks: TransactionChecks,
        randomness: random.Random,
        pace: float,
    ) -> None:
        self._world = world
        self._machines = machines
        self._routers = routers
        self._checks = checks
        self._randomness = randomness
        self._pace = pace
        self._is_armed = False
        self._is_stopped = False
        checks.on_yes_vote = self._voted

    def stop(self) -> None:
        self._is_stopped = True

    def arm(self) -> None:
        """Make the fault hit the next multi-partition transaction."""
        self._is_armed = True

    def _voted(self, transaction_id: bytes) -> None:
        if self._is_armed:
            self._is_armed = False
            deaths = self._randomness.choice((1, 2, 2, 3))
            after_s = self._randomness.uniform(0.0, self._randomness.choice(_STRIKE_AFTER_S) * self._pace)
            self._world.at(after_s, lambda: self._strike(transaction_id, deaths))

    def _strike(self, transaction_id: bytes, deaths: int) -> None:
        """Kill one or all routers, or one leader. The log does not reveal which router coordinates the transaction."""
        transaction = self._checks.open.get(transaction_id)
        if self._is_stopped or transaction is None:
            return
        draw = self._randomness
        if draw.random() < 0.5:
            for router in draw.choice((list(self._routers.values()), [draw.choice(list(self._routers.values()))])):
                router.crash()
        else:
            leader = leaders_of(self._machines).get(draw.choice(transaction.partitions))
            if leader is not None:
                leader.machine.crash(power_loss=draw.random() < 0.5, restart_after_s=draw.uniform(*_RESTART_S))
        if deaths > 1:
            self._strike_successor(transaction_id, deaths - 1, _POLLS_MAX)

    def _strike_successor(self, transaction_id: bytes, deaths: int, polls: int) -> None:
        """Kill another process once all the transaction's partitions have leaders, if the transaction is still open."""

        def poll() -> None:
            transaction = self._checks.open.get(transaction_id)
            if transaction is None or not polls:
                return
            if set(transaction.partitions) <= leaders_of(self._machines).keys() and self._randomness.random() < 0.1:
                self._strike(transaction_id, deaths)
            else:
                self._strike_successor(transaction_id, deaths, polls - 1)

        self._world.at(_POLL_S * self._pace, poll)
