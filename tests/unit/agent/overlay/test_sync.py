"""Overlay sync: applying updates, dropping unused networks, and releasing addresses."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import pytest

from agent.link.link import StreamClosed
from agent.overlay.sync import NoManagerReachable
from skep.api.errors import Unavailable
from skep.api.types.networking.overlay import (
    AttachmentAddresses,
    NetworkUpdate,
    OverlayKey,
    OverlayUpdate,
    PropagationStatus,
)
from tests.support.waiting import step_until
from tests.unit.agent.overlay.harness import OverlayHarness, full_update, network


async def test_updates_are_confirmed_once_applied() -> None:
    """The managers wait for the confirmation before a task is stopped."""
    harness = OverlayHarness()
    async with harness.session():
        harness.send_update(1, full_update("a"), full_update("b"), is_complete=True)
        await step_until(lambda: harness.manager.confirmed == [1])
        harness.send_update(2, NetworkUpdate(network_id="a", removed_members=("m",)))
        await step_until(lambda: harness.manager.confirmed == [1, 2])

    assert [update.network_id for update in harness.plane.applied] == ["a", "b", "a"]


async def test_returning_node_stops_no_task_before_it_has_the_new_targets() -> None:
    """Its assignments may arrive before its networks."""
    harness = OverlayHarness()
    async with harness.session():
        await asyncio.sleep(0)
        draining = asyncio.ensure_future(harness.overlays.wait_for_drain("task"))
        for _ in range(10):
            await asyncio.sleep(0)
        assert not draining.done()

        harness.send_update(1, full_update("a"), is_complete=True)

        await draining


async def test_updates_arriving_during_apply_are_merged() -> None:
    """A slow node never falls far behind."""
    harness = OverlayHarness()
    async with harness.session():
        harness.plane.may_apply.clear()
        harness.send_update(1, full_update("a"), is_complete=True)
        await step_until(lambda: harness.plane.network_ids() == {"a"})
        for sequence in (2, 3, 4):
            harness.send_update(
                sequence, NetworkUpdate(network_id="a", removed_members=(f"m{sequence}",))
            )
        await step_until(harness.manager.overlay_updates.empty)
        harness.plane.may_apply.set()
        await step_until(lambda: harness.manager.confirmed == [1, 4])

    assert harness.plane.applied[1:] == [
        NetworkUpdate(network_id="a", removed_members=("m2", "m3", "m4"))
    ]


async def test_failed_update_triggers_resync() -> None:
    """The cause may have passed; the other networks do not wait for the failed one."""
    harness = OverlayHarness()
    harness.plane.failing = {"a"}
    async with harness.session():
        harness.send_update(1, full_update("a"), full_update("b"), is_complete=True)
        await step_until(lambda: harness.manager.confirmed == [1])
        harness.send_update(2, NetworkUpdate(network_id="b", removed_members=("m",)))
        await step_until(lambda: harness.manager.confirmed == [1, 2])
        harness.plane.failing = set()
        before = harness.manager.overlay_streams
        await step_until(lambda: _tick(harness) and harness.manager.overlay_streams == 2)
        harness.send_update(1, full_update("a"), full_update("b"), is_complete=True)
        await step_until(lambda: harness.manager.confirmed == [1, 2, 1])
        for _ in range(100):
            _tick(harness)
            await asyncio.sleep(0)

    assert (before, harness.manager.overlay_streams) == (1, 2)
    assert [update.network_id for update in harness.plane.applied] == ["b", "b", "a", "b"]


async def test_update_that_fails_again_is_a_problem_until_it_succeeds() -> None:
    harness, counts = OverlayHarness(), []
    update = OverlayUpdate(is_complete=True, networks=(full_update("a"),), sequence=1)

    for failing in ({"a"}, {"a"}, set()):
        harness.plane.failing = failing
        await harness.overlays.apply_update(update)
        counts.append(len(harness.overlays.list_problems()))

    assert counts == [0, 1, 0]


async def test_network_is_dropped_after_its_last_container() -> None:
    """The last container may outlive the update that removes its network."""
    harness = OverlayHarness()
    harness.plane.used.add("a")
    async with harness.session():
        harness.send_update(1, full_update("a"), is_complete=True)
        await step_until(lambda: harness.manager.confirmed == [1])
        harness.send_update(2, NetworkUpdate(network_id="a", is_gone=True))
        await step_until(lambda: 2 in harness.manager.confirmed)
        harness.clock.advance(3)
        await step_until(lambda: True)
        assert harness.plane.network_ids() == {"a"}
        harness.plane.used.clear()
        await step_until(lambda: _tick(harness) and not harness.plane.network_ids())


async def test_network_missing_from_complete_update_is_dropped() -> None:
    """The node may have missed the removal while it had no session."""
    harness = OverlayHarness()
    await harness.plane.put(network("old"), "10.0.0.1")
    async with harness.session():
        harness.send_update(1, full_update("a"), is_complete=True)
        await step_until(lambda: _tick(harness) and harness.plane.network_ids() == {"a"})


async def test_keys_are_applied_and_rotation_is_requested_when_due() -> None:
    """Keys are applied after the peers, so that kernel state in use survives a restart."""
    harness = OverlayHarness()
    keys = (OverlayKey(2, b"second"), OverlayKey(1, b"first"))
    async with harness.session():
        harness.manager.overlay_updates.put_nowait(
            OverlayUpdate(is_complete=True, networks=(full_update("a"),), keys=keys, sequence=1)
        )
        harness.send_update(2, NetworkUpdate(network_id="a", removed_members=("m",)))
        await step_until(lambda: harness.manager.confirmed[-1:] == [2])
        assert harness.plane.keys == [keys]
        harness.plane.needs_rekeying = True
        await step_until(lambda: _tick(harness) and harness.manager.renewals > 0)

    assert "second" not in repr(keys)


async def test_attach_needs_session_and_creates_network() -> None:
    harness = OverlayHarness()
    with pytest.raises(NoManagerReachable):
        await harness.overlays.attach("c", "a_name", ["c"])
    harness.manager.attachments.append(AttachmentAddresses(network("a"), ("10.0.1.2/24",)))

    async with harness.session():
        harness.send_update(1, is_complete=True)
        await step_until(lambda: harness.manager.confirmed == [1])
        attachment = await harness.overlays.attach("c", "a_name", ["c"])

    assert attachment.addresses == ("10.0.1.2/24",)
    assert harness.plane.network_ids() == {"a"}


async def test_first_address_release_is_immediate_and_later_ones_are_batched() -> None:
    """The network may be removed next, which needs its addresses to be free."""
    harness = OverlayHarness()
    async with harness.session():
        harness.send_update(1, is_complete=True)
        await step_until(lambda: _tick(harness) and len(harness.manager.kept_attachments) == 1)
        for _ in range(10):
            _tick(harness)
            await asyncio.sleep(0)
        for _ in range(3):
            harness.overlays.on_detached("c")
            await step_until(lambda: len(harness.manager.kept_attachments) >= 2)

        assert len(harness.manager.kept_attachments) == 2
        await step_until(lambda: _tick(harness) and len(harness.manager.kept_attachments) == 3)


async def test_awaited_release_skips_the_batching_delay() -> None:
    harness = OverlayHarness()
    async with harness.session():
        harness.send_update(1, is_complete=True)
        await step_until(lambda: _tick(harness) and len(harness.manager.kept_attachments) == 1)

        for count in (2, 3):
            harness.overlays.on_detached("c")
            await harness.overlays.wait_for_release("c")
            assert len(harness.manager.kept_attachments) == count


async def test_release_is_not_awaited_without_a_session() -> None:
    harness = OverlayHarness()
    harness.overlays.on_detached("c")

    await harness.overlays.wait_for_release("c")

    assert harness.manager.kept_attachments == []


async def test_address_release_waits_for_pending_attach() -> None:
    """An attachment in progress would be missing from the list of those to keep."""
    harness = OverlayHarness()
    response: asyncio.Future[AttachmentAddresses] = asyncio.get_running_loop().create_future()

    started = asyncio.Event()

    async def slow(*_: object) -> AttachmentAddresses:
        started.set()
        return await response

    harness.manager.attach = slow  # type: ignore[method-assign,assignment]  # a manager that takes its time
    async with harness.session():
        harness.send_update(1, is_complete=True)
        await step_until(lambda: _tick(harness) and len(harness.manager.kept_attachments) == 1)
        attaching = asyncio.ensure_future(harness.overlays.attach("c", "a_name", ["c"]))
        await started.wait()
        harness.overlays.on_detached("c")
        for _ in range(100):
            _tick(harness)
            await asyncio.sleep(0)
        releases_during_attach = len(harness.manager.kept_attachments)
        response.set_result(AttachmentAddresses(network("a"), ("10.0.1.2/24",)))
        await attaching
        await step_until(lambda: _tick(harness) and len(harness.manager.kept_attachments) == 2)

    assert releases_during_attach == 1


async def test_settle_returns_immediately_without_session() -> None:
    await OverlayHarness().overlays.wait_for_drain()


async def test_end_of_stream_ends_the_loop_so_that_it_is_restarted() -> None:
    """The next stream sends the complete state."""
    harness = OverlayHarness()

    async def empty_stream() -> AsyncIterator[OverlayUpdate]:
        for _ in range(0):
            yield OverlayUpdate()

    harness.manager.overlays = empty_stream  # type: ignore[method-assign]  # a stream that ends immediately
    listen = harness.overlays.list_session_loops(harness.manager.link())["overlay updates"]
    with pytest.raises(StreamClosed):
        await listen()


def _tick(harness: OverlayHarness) -> bool:
    harness.clock.advance(1)
    return True


async def test_held_network_is_dropped_only_after_its_release() -> None:
    harness = OverlayHarness()

    def advance_until_only(*network_ids: str) -> bool:
        harness.clock.advance(2)
        return harness.plane.network_ids() == {*network_ids}

    async with harness.session():
        async with harness.overlays.pin_networks([network("held")]):
            harness.send_update(1, full_update("unused"), is_complete=True)
            await step_until(lambda: harness.manager.confirmed == [1])
            harness.send_update(2, NetworkUpdate(network_id="unused", is_gone=True))

            await step_until(lambda: advance_until_only("held"))

        await step_until(advance_until_only)


@pytest.mark.parametrize(
    ("responses", "serves_http", "calls"),
    [
        ([Unavailable("no leader")], False, 1),
        ([Unavailable("no leader")] * 3, True, 4),
        ([Unavailable("no leader")] * 100, True, 30),
        (
            [PropagationStatus(is_settled=True, is_draining=True), Unavailable("no leader")],
            False,
            3,
        ),
    ],
)
async def test_settle_retries_while_draining_and_across_leader_change(
    responses, serves_http, calls
) -> None:
    harness = OverlayHarness()
    harness.manager.settle_responses += responses
    async with harness.session():
        harness.send_update(1, full_update("a"), is_complete=True)
        await step_until(lambda: harness.overlays.is_connected)

        settling = asyncio.ensure_future(
            harness.overlays.wait_for_drain("task", serves_http=serves_http)
        )
        await step_until(lambda: harness.clock.advance(0.5) or settling.done())

    assert harness.manager.settled_tasks == ["task"] * calls


async def test_http_task_waits_for_a_session_before_it_stops() -> None:
    """A daemon that restarts in the middle of a drain has none at first."""
    harness = OverlayHarness()
    settling = asyncio.ensure_future(harness.overlays.wait_for_drain("task", serves_http=True))
    await asyncio.sleep(0)

    async with harness.session():
        harness.send_update(1, full_update("a"), is_complete=True)
        await step_until(lambda: harness.overlays.is_connected)
        await step_until(lambda: harness.clock.advance(0.5) or settling.done())

    assert harness.manager.settled_tasks == ["task"]
