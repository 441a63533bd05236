"""Steps that scenarios with standby copies share."""

import asyncio

from tests.sim.cluster.gallery import TAKEOVER, Gallery
from tests.sim.cluster.oracle import Oracle

SLOW_RAFT = {"Raft": {"ElectionTick": 25, "HeartbeatTick": 5}}
BACKUPS = {"skep.backup.repository": "backups", "skep.backup.trial": "off"}


async def install(cluster, volume_labels=TAKEOVER, labels=None):
    repository = b"RESTIC_REPOSITORY=/backups\nRESTIC_PASSWORD=password\n"
    if labels:
        await cluster.request("POST", "/secrets/create", {"Name": "backups", "Data": repository})
    gallery = Gallery(cluster, Oracle(cluster))
    await gallery.deploy(volume_labels, labels)
    return gallery


async def install_on_worker(cluster, *labels):
    await cluster.update_node(cluster["m1"], Availability="drain")
    return await install(cluster, *labels)


async def operate(cluster, path, body):
    await cluster.request("POST", f"/cluster/volume-{path}", body)
    await asyncio.sleep(30)
    last = (await cluster.request("GET", "/cluster/volume-operations"))[-1]
    assert last["Phase"] == "completed", last


async def recover(cluster, machine, **fields):
    machine.power_off()
    await asyncio.sleep(40)
    plan = await cluster.request("POST", "/cluster/recoveries", {"Node": machine.name, **fields})
    return plan["Groups"][0]
