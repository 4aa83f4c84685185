"""Decides what the archive may drop because of its age.

That cannot be undone, so it depends neither on one machine's clock nor on what an earlier check found.
"""

from __future__ import annotations

from typing import Final

from services.archive.chain import end_of_ms
from services.backups.recording import Recording
from services.jobs.agreed_time import agreed_time_ms
from topology.settings.cluster import DAY_MS

# Objects outlive the period by this: a restore of the earliest time may be on its way.
EXPIRY_SLACK_MS: Final = 600_000


async def expire_bases(recording: Recording, days: int) -> None:
    """Take the bases and runs that the recovery period no longer needs out of the chain."""
    cluster, chain, kept_ms = recording.cluster, recording.chain, days * DAY_MS + EXPIRY_SLACK_MS
    if chain.successor(end_of_ms(cluster.steady_clock.wall_ms() - kept_ms)) is None:
        return
    earliest = end_of_ms(await agreed_time_ms(cluster) - kept_ms)
    if (base := chain.successor(earliest)) is not None:
        # It may have been damaged since its last check. Then the older base is all that brings its times back.
        await recording.check_run(base.run)
        if not base.run.damage:
            recording.has_garbage |= chain.expire(earliest)
