"""Standby copies follow their labels and nodes, and services start on them after a node's loss."""

import asyncio

import pytest

from manager.data.backups.core.records import record_success
from manager.state.objects.backup import GoodBackup
from tests.sim.cluster.clocks import get_store
from tests.sim.cluster.faults import FAULTS
from tests.sim.cluster.gallery import GALLERY, PHOTOS, SHARED, STANDBY, TAKEOVER
from tests.sim.cluster.harness import simulated
from tests.sim.cluster.standby_steps import (
    BACKUPS,
    SLOW_RAFT,
    install,
    install_on_worker,
    operate,
    recover,
)
from tests.sim.cluster.world import wait_until

pytestmark = pytest.mark.slow


@simulated(spec=SLOW_RAFT)
async def test_home_can_lose_power_three_times_in_turn_also_as_the_leader(cluster):
    gallery = await install(cluster)
    while cluster.leader is not gallery.home:
        await FAULTS["kill manager"](cluster, cluster.leader, 0)
        await asyncio.sleep(15)

    for _ in range(3):
        holder, lost = await gallery.wait_copied(), gallery.home
        lost.power_off()
        assert await wait_until(lambda: cluster.list_running(GALLERY), 30)
        assert gallery.home is holder
        assert await gallery.wait_copied() not in (holder, lost)
        assert f"unless {lost.name} returns" in (await gallery.read_problems())["taken-over"]
        lost.power_on()
        await gallery.check_uploads()

    assert [*await gallery.read_problems()] == ["files-left-behind"]


@simulated(1, 2)
async def test_uploads_to_a_node_that_was_cut_off_are_kept_and_counted(cluster):
    gallery = await install_on_worker(cluster)
    lost = gallery.home

    await FAULTS["isolate"](cluster, lost, 40)
    await gallery.check_uploads()

    [kept] = [files for files in lost.engine.volumes.values() if files.copy_of == PHOTOS]
    count = len({*kept.writes} - {*gallery.photos})
    assert f"has {count} files" in (await gallery.read_problems())["files-left-behind"]
    assert await gallery.wait_copied() is lost


@simulated(1, 2)
async def test_takeover_is_called_off_if_the_home_returns_before_the_switch(cluster):
    gallery = await install_on_worker(cluster)
    holder, home = await gallery.wait_copied(), gallery.home
    store = cluster.leader.manager.components.store
    home.power_off()
    assert await wait_until(lambda: len(store.view().volume_operations), 30, 0.01)

    home.power_on()
    await FAULTS["hung disk"](cluster, holder, 6)
    await asyncio.sleep(30)

    [restore] = await cluster.request("GET", "/cluster/volume-operations")
    assert f"{home.name} has come back" in restore["Message"]
    assert (gallery.home, await gallery.wait_copied()) == (home, holder)
    await gallery.check_uploads()


@simulated(1, 2)
async def test_no_takeover_while_the_containers_serve_without_their_daemon(cluster):
    gallery = await install_on_worker(cluster)
    running = cluster.list_running(GALLERY)

    gallery.home.daemon.process.kill()
    await asyncio.sleep(90)

    assert await cluster.read_node_state(gallery.home) == "down"
    assert cluster.list_running(GALLERY) == running


@simulated(1, 2)
async def test_announced_stop_delays_the_takeover_also_under_a_new_leader(cluster):
    gallery = await install_on_worker(cluster)
    lost = gallery.home

    lost.daemon.terminate()
    assert await wait_until(lambda: not lost.daemon.process.is_alive, 90)
    lost.power_off()
    await asyncio.sleep(60)
    await FAULTS["kill manager"](cluster, cluster.leader, 0)
    await asyncio.sleep(180)

    assert "has announced its stop" in (await gallery.read_problems())["takeover-blocked"]
    assert await wait_until(lambda: gallery.home is not lost, 90)


@simulated(1, 1)
async def test_labels_come_and_go_without_a_new_task_and_passes_are_not_stored(cluster):
    gallery = await install(cluster, SHARED)
    running, store = cluster.list_running(GALLERY), cluster.leader.manager.components.store

    await gallery.deploy(STANDBY)
    await gallery.wait_copied()
    version = store.view().version
    await asyncio.sleep(120)

    assert store.view().version - version <= 3
    assert await cluster.request("GET", "/cluster/volume-operations") == []
    assert await gallery.read_problems() == {}
    await gallery.deploy(SHARED)
    assert (gallery.list_holders(), [*store.view().standby_copies]) == ([], [])
    assert cluster.list_running(GALLERY) == running


@simulated(1, 3)
async def test_copy_leaves_a_node_that_is_lost_or_drained(cluster):
    gallery = await install_on_worker(cluster)
    first = await gallery.wait_copied()

    first.power_off()
    second = await gallery.wait_copied()
    await cluster.update_node(second, Availability="drain")
    await asyncio.sleep(20)

    assert await gallery.wait_copied() is second  # no other node can take it
    assert "takes no tasks" in (await gallery.read_problems())["standby-missing"]
    first.power_on()
    await asyncio.sleep(30)
    assert await gallery.wait_copied() is first


@simulated(1, 2)
async def test_copy_without_space_is_late_until_another_node_can_take_it(cluster):
    gallery = await install_on_worker(cluster)
    holder = await gallery.wait_copied()

    async def fail_passes(duration_s):
        for _ in range(duration_s):
            cluster.world.storage.agents[holder.node.node_id].failing_step = "UpdateStandbyCopy"
            await asyncio.sleep(1)

    await fail_passes(60)
    assert "no space left" in (await gallery.read_problems())["standby-late"]
    await cluster.update_node(cluster["m1"], Availability="active")
    await fail_passes(20)

    assert (gallery.list_holders(), await gallery.read_problems()) == ([cluster["m1"]], {})


@simulated(1, 2)
async def test_move_to_the_node_of_the_copy_leaves_a_copy_elsewhere(cluster):
    gallery = await install_on_worker(cluster)
    holder, home = await gallery.wait_copied(), gallery.home

    await operate(cluster, "moves", {"Volumes": [PHOTOS]})

    assert (gallery.home, await gallery.wait_copied()) == (holder, home)
    await gallery.check_uploads()


@simulated(1, 2)
async def test_recovery_needs_no_repository_and_no_label_of_a_removed_service(cluster):
    gallery = await install_on_worker(cluster, STANDBY)
    holder, lost = await gallery.wait_copied(), gallery.home
    await recover(cluster, lost, DryRun=True)
    assert cluster.list_running(GALLERY) == []
    await cluster.request("DELETE", f"/services/{GALLERY}")
    await asyncio.sleep(20)

    plan = await cluster.request("POST", "/cluster/recoveries", {"Node": lost.name})
    await asyncio.sleep(20)
    await gallery.deploy(SHARED)

    assert plan["Groups"][0]["Warnings"][0].startswith(f"the writes to {PHOTOS} after 20")
    assert gallery.home is holder


@pytest.mark.parametrize(
    ("interval", "use_copies", "source"),
    [("5s", None, "StandbyTime"), ("1h", None, "Snapshot"), ("5s", False, "Snapshot")],
)
@simulated(1, 2)
async def test_recovery_takes_the_newer_of_copy_and_backup(cluster, interval, use_copies, source):
    gallery = await install_on_worker(cluster, SHARED | {"skep.standby": interval}, BACKUPS)
    backed_up = gallery.photos
    await operate(cluster, "backups", {"Volumes": [PHOTOS]})

    group = await recover(cluster, gallery.home, UseCopies=use_copies)
    await gallery.wait_running()

    assert [bool(volume[source]) for volume in group["Volumes"]] == [True, True]
    assert gallery.photos[: len(backed_up)] == backed_up


@pytest.mark.parametrize(("interval", "is_backup_newer"), [("5s", False), ("1h", True)])
@simulated(1, 2)
async def test_recovery_needs_the_repository_only_for_a_newer_backup(
    cluster, interval, is_backup_newer
):
    gallery = await install_on_worker(cluster, SHARED | {"skep.standby": interval}, BACKUPS)
    await operate(cluster, "backups", {"Volumes": [PHOTOS]})
    gallery.home.storage.is_reachable = False

    group = await recover(cluster, gallery.home)

    explained = ["has writes that its standby copy" in problem for problem in group["Problems"]]
    assert set(explained) == ({True} if is_backup_newer else set())


@simulated(1, 2)
async def test_recovery_does_not_pass_over_a_newer_copy_on_a_node_that_is_down(cluster):
    gallery = await install_on_worker(cluster, STANDBY, BACKUPS)
    await operate(cluster, "backups", {"Volumes": [PHOTOS]})
    await asyncio.sleep(60)
    (holder := await gallery.wait_copied()).power_off()

    group = await recover(cluster, gallery.home)

    assert f"is on {holder.name}, which does not answer" in group["Problems"][0]


@simulated(1, 2)
async def test_takeover_does_not_undo_a_restore(cluster):
    gallery = await install_on_worker(cluster, TAKEOVER, BACKUPS)
    await operate(cluster, "backups", {"Volumes": [PHOTOS]})
    (holder := await gallery.wait_copied()).power_off()
    gallery.forget_copies()
    await operate(cluster, "restores", {"Volume": PHOTOS, "Replace": True})

    gallery.home.power_off()
    holder.power_on()
    await asyncio.sleep(60)

    assert cluster.list_running(GALLERY) == []
    assert "has a complete copy" in (await gallery.read_problems())["takeover-blocked"]


@simulated(1, 2)
async def test_recovery_from_a_copy_names_the_backup_from_before_a_shrinkage(cluster):
    gallery = await install_on_worker(cluster, STANDBY, BACKUPS)

    def record_backups(tx):
        for name, size_bytes in (("full", 10**6), ("shrunken", 100)):
            backup = GoodBackup(
                time_ns=tx.now_ns,
                snapshot_id=name,
                repository="backups",
                repository_id="",
                size_bytes=size_bytes,
            )
            record_success(tx, PHOTOS, "gallery", backup)

    await get_store(cluster).update(record_backups)
    await asyncio.sleep(30)

    group = await recover(cluster, gallery.home)

    assert sum("--replace --snapshot full`" in warning for warning in group["Warnings"]) == 1
