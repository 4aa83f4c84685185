"""All that one process is to one replica of a strong table."""

from __future__ import annotations

from services.global_tables.strong.ballots import win_ballot
from services.global_tables.strong.barrier import Barrier
from services.global_tables.strong.forwarder import Forwarder
from services.global_tables.strong.learner import Learner
from services.global_tables.strong.proposer import Proposer
from services.global_tables.strong.quorum import Quorum
from services.global_tables.strong.site import Site
from wire import journal_pb2 as pb


class Roles:
    """Nothing in them has to outlive the process."""

    def __init__(self, site: Site) -> None:
        self.site = site
        self.quorum = Quorum(site)
        self.learner = Learner(site, self.quorum)
        self.proposer = Proposer(site, self.quorum, self.learner)
        self.forwarder = Forwarder(site, self.quorum)
        self.barrier = Barrier(site, self.quorum, self.learner, self.forwarder)

    async def seal(self) -> None:
        """End the journal, and return when this replica has all of it. Raises DynamoError; may be repeated."""
        if (await self.quorum.ask(self.site.seat, pb.JournalRequest())).head.is_complete:
            return
        # Writes go on for as long as this replica is far behind.
        await self.quorum.majority(pb.JournalRequest())
        await self.learner.catch_up(self.quorum.chosen.slot)
        await win_ballot(self.quorum, self.site.seat, seals=True)
        await self.learner.catch_up(self.quorum.chosen.slot)
        await self.learner.save(is_complete=True)
