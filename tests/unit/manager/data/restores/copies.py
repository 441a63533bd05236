"""Record and choose the copies and snapshots that a restore reads."""

from __future__ import annotations

from manager.data.backups.core.records import record_success
from manager.state.objects.backup import GoodBackup
from skep.process.times import HOUR_NS, from_api_time, to_api_time


def keep_copy(world, node_id, name, age_h=0, kind="moved", owner="shop"):
    copy, created = f"{name}.{kind}-k3x9q2mw", world.env.store.now_ns() - age_h * HOUR_NS
    world.agents[node_id].disk.volumes.add(copy)
    world.nodes.data[node_id, copy] = "copy"
    marks = {"Owner": owner, "CopyOf": name, "CreatedAt": to_api_time(created)}
    world.nodes.marks[node_id, copy] = marks
    world.call(world.nodes.report(node_id))


def choose(world, name="shop_pg", user="root", **fields):
    plan = world.start_restore(name, user, DryRun=True, Replace=True, **fields)
    return plan.Volumes[0].Snapshot.ID, plan.Warnings


def record(world, snapshot):
    good = GoodBackup(
        time_ns=from_api_time(snapshot.Time),
        snapshot_id=snapshot.ID,
        repository="backups",
        repository_id="",
        size_bytes=6,
    )
    world.call(world.env.store.update(lambda tx: record_success(tx, "shop_pg", "shop", good)))
