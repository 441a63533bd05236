"""The session: registration with the leader, heartbeats and reconnection."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace

import pytest

from agent.link.messages import LeaderRedirect
from skep.api.errors import NotFound, Overloaded, Unavailable
from tests.fakes.dispatchers import session_message
from tests.support.waiting import run_ready_tasks, step_until
from tests.unit.agent.link.harness import BOTH, ONE, TWO, SessionHarness


@pytest.fixture
async def harness() -> AsyncIterator[SessionHarness]:
    """Yield a running session."""
    harness = SessionHarness()
    running = asyncio.ensure_future(harness.session.run())
    yield harness
    running.cancel()
    await asyncio.wait({running})


async def test_session_messages_are_passed_to_node(harness: SessionHarness) -> None:
    await harness.registered()
    harness.managers[ONE].messages.put_nowait(session_message("s1", renew=True))

    await step_until(lambda: len(harness.received) == 2)

    assert [message.renew_certificate for message in harness.received] == [False, True]


async def test_heartbeats_are_sent_within_period(harness: SessionHarness) -> None:
    await harness.registered()
    for count in range(1, 4):
        await step_until(lambda n=count: len(harness.heartbeat_delays_s) == n)  # type: ignore[misc] # bound
        harness.clock.advance(5.0)
        await step_until(lambda n=count: len(harness.managers[ONE].heartbeats) == n)  # type: ignore[misc] # bound

    assert harness.managers[ONE].heartbeats == ["s1"] * 3


async def test_leader_redirect_is_followed_immediately(harness: SessionHarness) -> None:
    await step_until(lambda: len(harness.managers[ONE].registrations) == 1)
    harness.managers[ONE].messages.put_nowait(LeaderRedirect("m2", TWO))

    await harness.registered(at=TWO)

    assert harness.connector.tried == [ONE, TWO]


async def test_redirect_loop_backs_off(harness: SessionHarness) -> None:
    """After an election managers may believe in different leaders for a while."""
    for address, other in ((ONE, TWO), (TWO, ONE)):
        for _ in range(20):
            harness.managers[address].messages.put_nowait(LeaderRedirect("m", other))

    for _ in range(100):
        await asyncio.sleep(0)

    assert len(harness.connector.tried) == 4, "three hops, then a wait"


async def test_unreachable_manager_fails_over_to_another(harness: SessionHarness) -> None:
    harness.managers[ONE].messages.put_nowait(Unavailable("connection refused"))
    await step_until(lambda: len(harness.losses) == 1)

    harness.clock.advance(0.2)

    await harness.registered(at=TWO)


async def test_lost_session_is_resumed_with_its_id(harness: SessionHarness) -> None:
    await harness.registered()
    harness.managers[ONE].messages.put_nowait(None)
    await step_until(lambda: len(harness.losses) == 1)
    harness.clock.advance(0.2)

    await step_until(lambda: len(harness.managers[TWO].registrations) == 1)

    assert harness.managers[TWO].registrations[0].previous_session_id == "s1"


async def test_heartbeat_of_unknown_session_starts_new_session(harness: SessionHarness) -> None:
    await harness.registered()
    harness.managers[ONE].heartbeat_error = NotFound("no such session")
    await asyncio.sleep(0)
    harness.clock.advance(5.0)
    await step_until(lambda: len(harness.losses) == 1)
    harness.clock.advance(0.2)

    await step_until(lambda: len(harness.managers[TWO].registrations) == 1)

    assert harness.managers[TWO].registrations[0].previous_session_id == ""


async def test_new_certificate_reconnects_to_same_manager(harness: SessionHarness) -> None:
    await harness.registered()
    await asyncio.sleep(0)

    harness.renew()

    await step_until(lambda: len(harness.managers[ONE].registrations) == 2)
    assert harness.managers[ONE].registrations[1].previous_session_id == "s1"
    assert harness.losses == []


async def test_certificate_renewed_during_registration_reconnects(harness: SessionHarness) -> None:
    await step_until(lambda: len(harness.managers[ONE].registrations) == 1)
    harness.renew()

    await harness.registered()

    await step_until(lambda: len(harness.managers[ONE].registrations) == 2)
    assert harness.losses == []


async def test_changed_description_registers_again(harness: SessionHarness) -> None:
    """Labels of the engine may change by a reload."""
    await harness.registered()
    await asyncio.sleep(0)
    harness.hostname = "b"

    harness.clock.advance(20.0)

    await step_until(lambda: len(harness.managers[ONE].registrations) == 2)
    assert harness.managers[ONE].registrations[1].description.Hostname == "b"


async def test_reconnect_backoff_grows(harness: SessionHarness) -> None:
    harness.connector.managers.clear()
    for manager in harness.managers.values():
        manager.messages.put_nowait(Unavailable("gone"))
    await step_until(lambda: len(harness.losses) == 1)

    for count, wait_s in ((2, 0.1), (3, 0.2), (4, 0.4), (5, 0.8)):
        harness.clock.advance(wait_s - 0.01)
        await asyncio.sleep(0)
        assert count - 1 == len(harness.losses)
        harness.clock.advance(0.02)
        await step_until(lambda n=count: len(harness.losses) == n)  # type: ignore[misc] # bound


async def _advance(harness: SessionHarness, seconds: float) -> None:
    await run_ready_tasks()
    harness.clock.advance(seconds)
    await run_ready_tasks()


async def test_failing_managers_are_tried_in_turn(harness: SessionHarness) -> None:
    for manager in harness.managers.values():
        for _ in range(4):
            manager.messages.put_nowait(Unavailable("gone"))

    for _ in range(5):
        await _advance(harness, 8)

    assert harness.connector.tried == [ONE, TWO] * 3


async def test_refused_registration_waits_and_keeps_its_connection(harness: SessionHarness) -> None:
    harness.managers[ONE].messages.put_nowait(Overloaded("too many registrations", 7))

    await _advance(harness, 6.9)
    assert len(harness.managers[ONE].registrations) == 1
    await _advance(harness, 0.2)

    await harness.registered(2)
    assert (harness.connector.tried, harness.losses) == ([ONE], [])


async def test_return_after_a_lost_session_is_spread(harness: SessionHarness) -> None:
    await harness.registered(
        message=replace(session_message("s1", managers=BOTH), reconnect_window_s=10)
    )
    harness.random = 0.5
    harness.managers[ONE].messages.put_nowait(None)

    await _advance(harness, 5)
    assert harness.connector.tried == [ONE]
    await _advance(harness, 0.1)

    assert harness.connector.tried == [ONE, TWO]


async def test_likely_next_leader_is_tried_first_and_once(harness: SessionHarness) -> None:
    managers = (*BOTH, ("m3", "10.0.0.3:2377"))
    message = replace(session_message("s1", managers=managers), successor_address="10.0.0.3:2377")
    await harness.registered(message=message)
    harness.managers[ONE].messages.put_nowait(None)

    for _ in range(2):
        await _advance(harness, 1)

    assert harness.connector.tried == [ONE, "10.0.0.3:2377", TWO]


async def _register_in_large_cluster(harness: SessionHarness) -> None:
    message = session_message("s1", managers=BOTH)
    await harness.registered(message=replace(message, reconnect_window_s=1, successor_address=TWO))


async def test_node_of_a_large_cluster_registers_on_its_standby_connection(
    harness: SessionHarness,
) -> None:
    await _register_in_large_cluster(harness)
    harness.managers[TWO].messages.put_nowait(LeaderRedirect("m1", ONE))
    await _advance(harness, 3)
    harness.managers[ONE].messages.put_nowait(None)

    await _advance(harness, 1)

    assert [request.is_probe for request in harness.managers[TWO].registrations] == [True, False]
    assert harness.connector.tried == [ONE, TWO]


async def test_failed_standby_connection_is_not_used(harness: SessionHarness) -> None:
    await _register_in_large_cluster(harness)
    harness.managers[TWO].messages.put_nowait(None)
    await _advance(harness, 3)
    harness.managers[ONE].messages.put_nowait(None)

    await _advance(harness, 1)

    assert harness.connector.tried == [ONE, TWO, TWO]


async def test_node_of_a_small_cluster_has_no_standby_connection(harness: SessionHarness) -> None:
    await harness.registered(
        message=replace(session_message("s1", managers=BOTH), successor_address=TWO)
    )

    await _advance(harness, 1000)

    assert harness.connector.tried == [ONE]


async def test_crowded_leader_is_tried_three_times_before_another_manager(
    harness: SessionHarness,
) -> None:
    await _register_in_large_cluster(harness)
    harness.managers[ONE].messages.put_nowait(None)

    for _ in range(3):
        await _advance(harness, 1)
        await _advance(harness, 5)
        harness.managers[TWO].messages.put_nowait(None)
    await _advance(harness, 1)

    assert harness.connector.tried == [ONE, TWO, TWO, TWO, ONE]


async def test_session_with_a_slow_leader_is_kept(harness: SessionHarness) -> None:
    await harness.registered()
    harness.managers[ONE].answers_heartbeats = False
    for _ in range(10):
        harness.managers[TWO].messages.put_nowait(LeaderRedirect("m1", ONE))
        await _advance(harness, 8)

    assert [request.is_probe for request in harness.managers[TWO].registrations] == [True] * 9
    assert (len(harness.managers[ONE].registrations), harness.losses) == (1, [])


async def test_frozen_leader_is_left_for_the_new_one(harness: SessionHarness) -> None:
    await harness.registered()
    harness.managers[ONE].answers_heartbeats = False
    harness.managers[TWO].messages.put_nowait(session_message("probe", managers=BOTH))

    await _advance(harness, 5)
    await _advance(harness, 2)

    await harness.registered(2, at=TWO)
    await step_until(lambda: harness.received[-1].session_id == "s2")


async def test_registration_with_a_slow_leader_is_awaited(harness: SessionHarness) -> None:
    for _ in range(5):
        harness.managers[TWO].messages.put_nowait(LeaderRedirect("m1", ONE))
        await _advance(harness, 30)

    await harness.registered()
    assert [request.is_probe for request in harness.managers[TWO].registrations] == [True] * 5
    assert harness.losses == []


async def test_leader_that_was_slow_has_longer_until_the_first_check(
    harness: SessionHarness,
) -> None:
    await _advance(harness, 3)
    await harness.registered()
    harness.managers[ONE].answers_heartbeats = False

    await _advance(harness, 5)
    await _advance(harness, 5.9)
    assert harness.connector.tried == [ONE]
    await _advance(harness, 0.2)

    assert harness.connector.tried == [ONE, TWO]


async def test_registration_with_a_frozen_leader_moves_to_the_new_one(
    harness: SessionHarness,
) -> None:
    harness.managers[TWO].messages.put_nowait(session_message("probe", managers=BOTH))

    await _advance(harness, 8)

    await harness.registered(2, at=TWO)
    assert harness.losses == []


async def _advance_in_steps(harness: SessionHarness, seconds: float) -> None:
    for _ in range(round(seconds * 10)):
        await _advance(harness, 0.1001)


async def test_lost_session_is_noticed_long_before_the_next_heartbeat(
    harness: SessionHarness,
) -> None:
    await harness.registered(message=replace(session_message(managers=BOTH), heartbeat_s=60))
    await _advance_in_steps(harness, 5)
    harness.managers[ONE].ping_error = Unavailable("connection reset")

    await _advance_in_steps(harness, 1.5)

    assert [error.message for error in harness.losses] == ["connection reset"]
    assert harness.managers[ONE].heartbeats == []


async def test_nodes_of_a_large_cluster_send_no_pings(harness: SessionHarness) -> None:
    await harness.registered(message=replace(session_message(), reconnect_window_s=10))

    await _advance_in_steps(harness, 11)

    assert (harness.managers[ONE].ping_count, len(harness.managers[ONE].heartbeats)) == (0, 2)


@pytest.mark.slow_cases
@pytest.mark.parametrize("cut_s", [1, 3.3, 7.9, 10, 10.2, 150])
@pytest.mark.parametrize("fault", ["silent", "closed"])
async def test_node_registers_within_a_second_after_its_link_returns(
    harness: SessionHarness, fault: str, cut_s: float
) -> None:
    await harness.registered()
    cut: set[str] = getattr(harness.connector, fault)
    cut.update({ONE, TWO})
    harness.managers[ONE].messages.put_nowait(None)
    await _advance_in_steps(harness, cut_s)
    assert harness.connector.tried == [ONE]
    assert len(harness.connector.checked) <= 10 + 4 * cut_s

    cut.clear()
    await _advance_in_steps(harness, 1.1)

    assert len(harness.connector.tried) == 2


async def test_silent_manager_does_not_delay_the_next(harness: SessionHarness) -> None:
    managers = (*BOTH, ("m3", "10.0.0.3:2377"))
    message = replace(session_message(managers=managers), successor_address="10.0.0.3:2377")
    await harness.registered(message=message)
    harness.connector.silent.add("10.0.0.3:2377")
    harness.managers[ONE].messages.put_nowait(None)

    await _advance_in_steps(harness, 0.4)

    assert harness.connector.tried == [ONE, TWO]


async def test_error_names_the_manager_that_does_not_answer(harness: SessionHarness) -> None:
    await harness.registered(message=session_message())
    harness.connector.silent.add(ONE)
    harness.managers[ONE].messages.put_nowait(None)

    await _advance_in_steps(harness, 2.5)

    assert harness.losses[-1].message == f"failed to connect to {ONE}: no answer"


async def test_pause_is_sent_only_with_session(harness: SessionHarness) -> None:
    await harness.session.pause()
    await harness.registered()
    await step_until(lambda: bool(harness.managers[ONE].registrations))

    await harness.session.pause()

    assert harness.managers[ONE].pauses == ["s1"]


async def test_failed_pause_is_ignored(harness: SessionHarness) -> None:
    await harness.registered()
    harness.managers[ONE].heartbeat_error = Unavailable("gone")

    await harness.session.pause()

    assert harness.managers[ONE].pauses == []
