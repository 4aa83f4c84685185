"""Expires the bases and runs that are older than the recovery period.

Expiry cannot be undone. So it uses a time that both this machine and the nodes have reached, and it first checks
again that the base which replaces the expired ones is undamaged.
"""

from typing import Final

from services.archive.chain import end_of_ms
from services.backups.recording import Recording
from services.jobs.agreed_time import agreed_time_ms
from topology.settings.cluster import DAY_MS

# Objects are kept this much longer than the period, because a restore of the earliest time may be about to start.
EXPIRY_SLACK_MS: Final = 600_000


async def expire_bases(recording: Recording, days: int) -> None:
    """Remove from the recording the bases and runs of changes that no restore within the last `days` days needs."""
    cluster, chain, kept_ms = recording.cluster, recording.chain, days * DAY_MS + EXPIRY_SLACK_MS
    if chain.successor(end_of_ms(cluster.steady_clock.wall_ms() - kept_ms)) is None:
        return
    earliest = end_of_ms(await agreed_time_ms(cluster) - kept_ms)
    if (base := chain.successor(earliest)) is not None:
        # Check the successor again. If it has been damaged, only an older base can restore the times after it.
        await recording.check_run(base.run)
        if not base.run.damage:
            recording.has_garbage |= chain.expire(earliest)
