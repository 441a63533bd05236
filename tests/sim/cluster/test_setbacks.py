"""Homes whose machine boots from an earlier snapshot of its disk."""

import asyncio
import re

import pytest

from manager.data.backups.core.upkeep import list_expired_ids
from manager.dispatcher.machines import STORE_INTERVAL_S
from skep.process.times import SECOND_NS, from_api_time
from tests.sim.cluster.clocks import get_store
from tests.sim.cluster.disk_snapshot import DiskSnapshot
from tests.sim.cluster.faults import FAULTS
from tests.sim.cluster.gallery import PHOTOS, PREVIEWS, SHARED, STANDBY
from tests.sim.cluster.group_steps import install as install_group
from tests.sim.cluster.harness import simulated
from tests.sim.cluster.setbacks import (
    LEADER_RESOLUTION_S,
    RESOLUTION_S,
    accept,
    read_setbacks,
    set_back,
    wait_for_setbacks,
)
from tests.sim.cluster.standby_steps import (
    BACKUPS,
    SLOW_RAFT,
    install,
    install_on_worker,
    operate,
    recover,
)
from tests.sim.cluster.world import wait_until


def list_expired(cluster):
    snapshots = [snapshot for snapshot, _ in cluster.world.storage.snapshots.values()]
    return list_expired_ids(get_store(cluster).view(), "backups", snapshots)


@simulated(1, 1, SLOW_RAFT)
async def test_home_is_named_with_its_volumes_and_times_until_its_data_is_accepted(cluster):
    home = (await install_on_worker(cluster, SHARED)).home
    snapshot_ns = cluster.world.now_ns()

    await set_back(home)

    restored_ns = cluster.world.now_ns()
    messages = await wait_for_setbacks(cluster)
    assert [*messages] == [PHOTOS, PREVIEWS]
    assert f"`skep volume set-home {PHOTOS} {home.name}`" in messages[PHOTOS]
    times = re.search(r"from about (\S+) until at least (\S+)\. ", messages[PHOTOS]).groups()
    start_ns, end_ns = map(from_api_time, times)
    assert snapshot_ns - RESOLUTION_S * SECOND_NS < start_ns < snapshot_ns < end_ns < restored_ns

    await FAULTS["kill manager"](cluster, cluster.leader, 0)
    assert await wait_for_setbacks(cluster) == messages
    await accept(cluster, messages[PHOTOS])
    assert [*await read_setbacks(cluster)] == [PREVIEWS]
    await accept(cluster, messages[PREVIEWS])
    await FAULTS["power cut"](cluster, home, 1)
    assert await wait_for_setbacks(cluster) == {}


@pytest.mark.slow
@simulated(1, 1, SLOW_RAFT)
async def test_power_cut_at_any_step_of_a_mark_is_no_setback(cluster):
    home = (await install_on_worker(cluster, SHARED)).home
    mark = home.data_root / "swarm/mark"

    for delay_s in (0, 0.001, 1, 4, 6):
        before = mark.read_bytes()
        assert await wait_until(lambda old=before: mark.read_bytes() != old, RESOLUTION_S, 0.05)
        await asyncio.sleep(delay_s)
        await FAULTS["power cut"](cluster, home, 1)
    home.power_off()
    mark.write_bytes(mark.read_bytes().replace(b"0", b"7", 1))  # a torn write
    home.power_on()

    assert await wait_for_setbacks(cluster) == {}
    await set_back(home)
    assert await wait_for_setbacks(cluster)


@pytest.mark.slow
@simulated(spec=SLOW_RAFT)
async def test_setback_of_the_leader_is_found_by_the_stored_mark(cluster):
    home = (await install(cluster, SHARED)).home
    while cluster.leader is not home:
        await FAULTS["kill manager"](cluster, cluster.leader, 0)
        await asyncio.sleep(15)

    await set_back(home, LEADER_RESOLUTION_S)

    assert PHOTOS in await wait_for_setbacks(cluster)


@pytest.mark.slow
@simulated(1, 2, SLOW_RAFT)
async def test_idle_cluster_stores_one_entry_for_all_marks_and_marks_only_homes(cluster):
    home = (await install_on_worker(cluster, SHARED)).home
    store = get_store(cluster)
    versions = set()

    for _ in range(round(2 * STORE_INTERVAL_S / 10)):
        versions |= {record.meta.version_index for record in store.view().node_machines}
        await asyncio.sleep(10)

    assert len(versions) <= len(cluster.machines) + 2
    assert [m for m in cluster.machines if (m.data_root / "swarm/mark").exists()] == [home]


@pytest.mark.slow
@simulated(1, 2, SLOW_RAFT)
async def test_newer_standby_copy_is_kept_and_can_take_over(cluster):
    gallery = await install_on_worker(cluster, STANDBY)
    home, snapshot = gallery.home, DiskSnapshot(gallery.home)
    await asyncio.sleep(RESOLUTION_S)
    newer = gallery.photos
    holder = await gallery.wait_copied()
    gallery.forget_copies()

    snapshot.boot(home)
    assert f"`skep node recover {home.name}`" in (await wait_for_setbacks(cluster))[PHOTOS]
    await asyncio.sleep(60)
    await recover(cluster, home)

    assert await wait_until(lambda: gallery.home is holder, 60)
    assert gallery.photos[: len(newer)] == newer
    assert await read_setbacks(cluster) == {}


@pytest.mark.slow
@simulated(1, 1, SLOW_RAFT)
async def test_newer_backup_is_named_and_kept_and_its_restore_ends_the_finding(cluster):
    gallery = await install_on_worker(cluster, SHARED, BACKUPS | {"skep.backup.keep": "last=1"})
    snapshot = DiskSnapshot(gallery.home)
    await asyncio.sleep(RESOLUTION_S)
    newer = gallery.photos
    await operate(cluster, "backups", {"Volumes": [PHOTOS]})

    snapshot.boot(gallery.home)
    message = (await wait_for_setbacks(cluster))[PHOTOS]
    await operate(cluster, "backups", {"Volumes": [PHOTOS]})

    assert list_expired(cluster) == []
    snapshot_id = re.search(r"--snapshot (\w+) --replace", message)[1]
    await operate(cluster, "restores", {"Volume": PHOTOS, "Snapshot": snapshot_id, "Replace": True})
    assert gallery.photos[: len(newer)] == newer
    assert await read_setbacks(cluster) == {}
    await operate(cluster, "backups", {"Volumes": [PHOTOS]})
    assert list_expired(cluster)


@pytest.mark.slow
@simulated(1, 3, SLOW_RAFT)
async def test_member_is_named_until_it_follows_the_primary_again(cluster):
    db = await install_group(cluster)
    standby = db.get_machine(2)
    db.group.lagging_slots = {2}

    await set_back(standby)

    assert "catches up with another primary" in "".join((await wait_for_setbacks(cluster)).values())
    db.group.lagging_slots.clear()
    await db.wait(db.is_whole)
    await asyncio.sleep(5)
    assert await read_setbacks(cluster) == {}
