"""The restore of a home's disk from a snapshot, and the operator who accepts its older data."""

from __future__ import annotations

import asyncio
import re
from contextlib import suppress

from manager.dispatcher.machines import MARK_INTERVAL_S, STORE_INTERVAL_S
from tests.sim.cluster.clones import list_findings
from tests.sim.cluster.cluster import ApiError, Cluster
from tests.sim.cluster.disk_snapshot import DiskSnapshot
from tests.sim.cluster.machine import Machine
from tests.sim.cluster.oracle import Oracle, Rule

# A mark is issued with one heartbeat, and confirmed with the next.
RESOLUTION_S = MARK_INTERVAL_S + 15
LEADER_RESOLUTION_S = RESOLUTION_S + STORE_INTERVAL_S
_NOTICE_S = 30


async def set_back(machine: Machine, age_s: float = RESOLUTION_S) -> None:
    """Take a snapshot of a machine's disk, let it run on, and boot it from the snapshot."""
    snapshot = DiskSnapshot(machine)
    await asyncio.sleep(age_s)
    snapshot.boot(machine)


async def read_setbacks(cluster: Cluster) -> dict[str, str]:
    """Return the messages about homes that were set back, by volume."""
    return {f.Name: f.Message for f in await list_findings(cluster, "home-set-back")}


async def wait_for_setbacks(cluster: Cluster) -> dict[str, str]:
    """Return those messages once there are any, or none after 30 s."""
    for _ in range(_NOTICE_S // 2):
        await asyncio.sleep(2)
        with suppress(ApiError):
            if messages := await read_setbacks(cluster):
                return messages
    return {}


async def accept(cluster: Cluster, message: str) -> None:
    """Run the command with which a finding offers to keep the older data."""
    name, node = re.search(r"`skep volume set-home (\S+) (\S+)`", message).groups()
    await cluster.repeat("POST", f"/cluster/claims/{name}/move?node={node}")


async def check_setback(cluster: Cluster, oracle: Oracle, home: Machine, volume: str) -> None:
    """Set back the only home, and require a finding until the operator accepts its data."""
    await set_back(home, LEADER_RESOLUTION_S if home is cluster.leader else RESOLUTION_S)
    if [*(messages := await wait_for_setbacks(cluster))] != [volume]:
        oracle.report(Rule.SETBACK_IS_NAMED, f"{volume} went back, but status says {messages}")
    for message in messages.values():
        await accept(cluster, message)
