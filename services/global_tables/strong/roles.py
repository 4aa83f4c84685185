"""Bundles the Paxos roles that one process has for one replica of a strong table."""

from services.global_tables.strong.ballots import win_ballot
from services.global_tables.strong.barrier import Barrier
from services.global_tables.strong.forwarder import Forwarder
from services.global_tables.strong.learner import Learner
from services.global_tables.strong.proposer import Proposer
from services.global_tables.strong.quorum import Quorum
from services.global_tables.strong.site import Site
from wire import journal_pb2 as pb


class Roles:
    """The learner, proposer, forwarder and read barrier of one replica. None of them has durable state."""

    def __init__(self, site: Site) -> None:
        self.site = site
        self.quorum = Quorum(site)
        self.learner = Learner(site, self.quorum)
        self.proposer = Proposer(site, self.quorum, self.learner)
        self.forwarder = Forwarder(site, self.quorum)
        self.barrier = Barrier(site, self.quorum, self.learner, self.forwarder)

    async def seal(self) -> None:
        """Seal the journal, and wait until this replica has applied all of it. Idempotent. Raises DynamoError."""
        if (await self.quorum.call(self.site.own_index, pb.JournalRequest())).head.is_complete:
            return
        # Catch up before sealing, so that writes can continue while this replica is far behind.
        await self.quorum.majority(pb.JournalRequest())
        await self.learner.catch_up(self.quorum.chosen.slot)
        await win_ballot(self.quorum, self.site.own_index, seals=True)
        await self.learner.catch_up(self.quorum.chosen.slot)
        await self.learner.save(is_complete=True)
