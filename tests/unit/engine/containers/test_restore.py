"""Restore containers after a daemon crash at any point."""

from __future__ import annotations

import msgspec
import pytest
from msgspec.structs import replace

from engine.containers.core.container_state import LifecycleState, Status
from engine.containers.record import ContainerRecord
from engine.containers.restore import shutdown
from engine.containers.stop import stop
from engine.overlay.networks import put_overlay
from engine.settings import Settings
from skep.api.types.containers import HostConfig, RestartPolicy
from tests.fakes.cluster import SHOP, FakeAttachments
from tests.fakes.node import Daemon, Machine
from tests.support.waiting import run_ready_tasks
from tests.unit.engine.containers.lifecycle import boot_daemon, exit_container, run_container


async def test_a_running_container_is_adopted() -> None:
    """The new daemon sees the container's later exit."""
    machine = Machine()
    first = await boot_daemon(machine)
    container_id = await run_container(first)
    await first.kill()

    second = await boot_daemon(machine)
    await run_ready_tasks()
    adopted = second.store.get(container_id).state
    second.monitor.end(container_id, 4)
    await run_ready_tasks()

    assert Status.RUNNING is adopted.status
    assert (
        second.store.get(container_id).state.status,
        second.store.get(container_id).state.exit_code,
    ) == (Status.EXITED, 4)
    await second.kill()


async def test_a_full_disk_does_not_keep_the_daemon_from_starting() -> None:
    """The daemon must start so that users can free disk space."""
    machine = Machine()
    first = await boot_daemon(machine)
    container_id = await run_container(first)
    await first.kill()
    Daemon(machine).monitor.end(container_id, 23)
    machine.records.is_failing = True

    second = await boot_daemon(machine)
    await run_ready_tasks()

    state = second.store.get(container_id).state
    assert (state.status, state.exit_code) == (Status.EXITED, 23)
    await second.kill()


@pytest.mark.parametrize(("code", "expected"), [(23, 23), (None, 137)])
async def test_exit_during_downtime_is_recorded(code: int | None, expected: int) -> None:
    """The monitor saved the exit code; if the monitor was killed too, it counts as SIGKILL."""
    machine = Machine()
    first = await boot_daemon(machine)
    container_id = await run_container(first)
    await first.kill()
    Daemon(machine).monitor.end(container_id, code)

    second = await boot_daemon(machine)
    await run_ready_tasks()

    assert second.store.get(container_id).state.exit_code == expected
    assert machine.keys("mount") | machine.keys("bundle") | machine.keys("netns") == set()
    await second.kill()


async def test_exit_during_downtime_triggers_auto_remove() -> None:
    machine = Machine()
    first = await boot_daemon(machine)
    container_id = await run_container(first, HostConfig(AutoRemove=True, Binds=["/v"]))
    await first.kill()
    Daemon(machine).monitor.end(container_id, 0)

    second = await boot_daemon(machine)
    await run_ready_tasks()

    assert second.store.all() == []
    assert machine.held == set()
    assert machine.disk.present == set()
    await second.kill()


@pytest.mark.parametrize(
    ("policy", "stopped", "runs"),
    [("always", True, True), ("unless-stopped", True, False), ("unless-stopped", False, True),
     ("no", False, False)],
)  # fmt: skip
async def test_restart_policies_apply_at_boot(policy: str, stopped: bool, runs: bool) -> None:
    """Covers a shutdown that stopped all containers, and a stop by the user."""
    machine = Machine()
    first = await boot_daemon(machine, Settings(live_restore=False))
    container_id = await run_container(first, HostConfig(RestartPolicy=RestartPolicy(policy)))
    if stopped:
        await stop(first.env, container_id)
    await shutdown(first.env)
    between = machine.processes

    second = await boot_daemon(machine)
    await run_ready_tasks()

    assert between == {} or runs
    assert runs == second.store.get(container_id).state.is_running
    await second.kill()


async def test_live_restore_leaves_containers_running_at_shutdown() -> None:
    """Live restore is on by default."""
    machine = Machine()
    first = await boot_daemon(machine)
    container_id = await run_container(first)

    await shutdown(first.env)

    assert container_id in machine.processes


async def test_interrupted_create_is_rolled_back() -> None:
    """The record has no writable layer; its anonymous volume is removed too."""
    machine = Machine()
    first = await boot_daemon(machine)
    container_id = await run_container(first, HostConfig(Binds=["/v"]))
    record = replace(first.store.get(container_id), state=LifecycleState())
    await first.kill()
    machine.processes.clear()
    machine.held.clear()
    machine.records.documents["container", container_id] = msgspec.json.encode(record)

    second = await boot_daemon(machine)

    assert second.store.all() == []
    assert ("container", container_id) not in machine.records.documents
    assert machine.disk.present == set()
    await second.kill()


async def test_interrupted_removal_is_finished_and_frees_the_name() -> None:
    machine = Machine()
    first = await boot_daemon(machine)
    container_id = await run_container(first)
    record = first.store.get(container_id)
    removing = replace(record, state=LifecycleState(status=Status.REMOVING))
    await first.kill()
    machine.processes.clear()
    machine.records.documents["container", container_id] = msgspec.json.encode(removing)

    second = await boot_daemon(machine)
    other = await run_container(second)

    assert [container.id for container in second.store.all()] == [other]
    assert machine.keys("tree") == {other}
    await second.kill()


async def test_leftovers_without_a_record_are_removed() -> None:
    """These are the layers, files, bundles and runtime state of unknown containers."""
    machine = Machine()
    for kind in ("tree", "files", "bundle", "state", "netns"):
        machine.held.add((kind, "f" * 64))

    daemon = await boot_daemon(machine)

    assert machine.held - {("netns", "f" * 64)} == set()
    await daemon.kill()


async def test_interrupted_start_is_rolled_back() -> None:
    """The monitor created the container, but it was not recorded as running or acknowledged."""
    machine = Machine()
    first = await boot_daemon(machine)
    container_id = await run_container(first)
    before: ContainerRecord = replace(first.store.get(container_id), state=LifecycleState())
    await first.kill()
    machine.records.documents["container", container_id] = msgspec.json.encode(before)

    second = await boot_daemon(machine)

    assert Status.CREATED is second.store.get(container_id).state.status
    assert machine.keys("state") | machine.keys("bundle") | machine.keys("mount") == set()
    await second.kill()


async def test_container_on_an_overlay_network_starts_once_managers_are_reachable() -> None:
    """The managers assign the address, but the daemon starts before it has a session with them."""
    machine = Machine()
    first = await boot_daemon(machine)
    first.overlay.state.attachments = FakeAttachments(first)
    await put_overlay(first.overlay, SHOP)
    host_config = HostConfig(NetworkMode="shop_net", RestartPolicy=RestartPolicy("always"))
    container_id = await run_container(first, host_config)
    await first.kill()
    machine.processes.clear()

    second = await boot_daemon(machine)
    await run_ready_tasks()
    machine.clock.advance(2)
    await run_ready_tasks()
    without = second.store.get(container_id).state.status
    second.overlay.state.attachments = FakeAttachments(second)
    machine.clock.advance(2)
    await run_ready_tasks()

    assert without == Status.EXITED
    assert second.store.get(container_id).state.is_running
    await second.kill()


async def test_disabled_default_bridge_is_removed_once_unused() -> None:
    """A running container keeps its network across the configuration change."""
    machine = Machine()
    first = Daemon(machine)
    await first.boot()
    container_id = await run_container(first)
    await run_ready_tasks()
    await first.kill()

    second = Daemon(machine, Settings(bridge="none"))
    await second.boot()
    during = second.env.networks.store.find("bridge")
    await exit_container(second, container_id)
    await second.kill()
    third = Daemon(machine, Settings(bridge="none"))
    await third.boot()
    after = third.env.networks.store.find("bridge")
    await third.kill()

    assert during is not None
    assert after is None


async def test_interrupted_removal_keeps_an_anonymous_volume_of_another_container() -> None:
    machine = Machine()
    first = await boot_daemon(machine)
    owner_id = await run_container(first, HostConfig(Binds=["/v"]))
    guest_id = await run_container(first, HostConfig(VolumesFrom=[owner_id]), "guest")
    guest = replace(first.store.get(guest_id), state=LifecycleState(status=Status.REMOVING))
    await first.kill()
    machine.records.documents["container", guest_id] = msgspec.json.encode(guest)

    second = await boot_daemon(machine)
    await run_ready_tasks()

    assert machine.disk.present == {guest.mounts[0].volume}
    await second.kill()
