"""The fault EMPTIED_FOUNDERS: two founding nodes start on empty directories, and later get their real ones back.

The two nodes bootstrap a second cluster, whose entries have the same terms and indexes as those of the first. That
cluster has its own simulation.safety.checks, and simulation.network.peers reports any message between the two clusters.
"""

import random

from node.membership.founding import stored_directories
from simulation.cluster.assembly import Cluster
from simulation.cluster.machine import Machine
from simulation.safety.checks import Checks


def empty_founders(cluster: Cluster, rng: random.Random, seconds: float) -> None:
    """Restart two founding nodes on empty directories, and give them back their real directories after `seconds`.

    Does nothing unless every node has already stored the ids of those real directories.
    """
    machines = cluster.machines
    founders = [machines[node_id] for node_id in cluster.knobs.nodes if node_id in machines]
    victims = rng.sample(founders, min(2, len(founders)))
    names = {victim.node_id for victim in victims}
    if not all(names <= stored_directories(machine.store.crash()).keys() for machine in machines.values()):
        return
    checks = Checks(cluster.world)
    checks.on_event, checks.situations = [], cluster.checks.situations
    for victim in victims:
        cluster.world.trace_event(f"{victim.node_id} starts on an empty directory")
        victim.crash(power_loss=False)
        stand_in = Machine(
            victim.node_id, cluster.world, cluster.network, checks, cluster.knobs, cluster.placement, is_stand_in=True
        )
        stand_in.address, stand_in.founders, stand_in.founding = victim.address, victim.founders, victim.founding
        victim.stand_in = stand_in
        cluster.world.at(rng.uniform(0.0, 0.1), stand_in.start)
        cluster.world.at(seconds, victim.restore_directory)
