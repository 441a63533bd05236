"""The table of agents' sessions."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from manager.dispatcher.core.sessions import SessionTable, compute_grace_period_s


def _table() -> SessionTable:
    return SessionTable(period_s=5, grace_period_s=2)


def test_broken_connection_does_not_count_while_the_manager_is_behind() -> None:
    """An agent of an older release drops its connection to a manager that answers late."""
    sessions = _table()
    sessions.register("n", "s", 0)
    sessions.mark_disconnected("n", "s", 1)

    assert sessions.expire(15, is_behind=True) == []
    assert sessions.expire(16, is_behind=True) == ["n"]


@pytest.mark.parametrize(
    ("period_s", "is_host_up", "expected_s"),
    [(5, False, 15.5), (5, True, 17.5), (60, False, 180.5), (2, False, 6), (2, True, 6)],
)
def test_grace_follows_the_period_and_not_the_last_heartbeat(
    period_s: float, is_host_up: bool, expected_s: float
) -> None:
    """The connection breaks at 5 s. Only with a short period, three of them end the session."""
    sessions = SessionTable(period_s, compute_grace_period_s(period_s))
    sessions.register("n", "s", 0)
    sessions.mark_disconnected("n", "s", 5)
    if is_host_up:
        sessions.mark_host_alive("n")

    assert sessions.next_expiry_s() == expected_s
    assert sessions.expire(expected_s - 0.1) == []
    assert sessions.expire(expected_s) == ["n"]


def test_node_expires_when_its_deferral_ends() -> None:
    sessions = _table()
    sessions.wait_for("n", 0)
    sessions.defer_expiry("n", 40)

    assert sessions.expire(39) == []
    assert sessions.expire(40) == ["n"]


def test_awaited_nodes_do_not_expire_while_others_still_register() -> None:
    sessions = _table()
    nodes = [f"n{number}" for number in range(16)]
    for node in nodes:
        sessions.wait_for(node, 0)

    for turn, node in enumerate(nodes[:6], 1):
        assert sessions.expire(turn * 10) == []
        sessions.register(node, "s", turn * 10)
        sessions.remove(node)

    assert sessions.expire(89) == []
    assert sessions.expire(90) == nodes[6:]


def test_node_is_down_after_three_missed_heartbeats() -> None:
    """A slow node is not down: Docker also allows three periods."""
    sessions = _table()
    sessions.register("n", "s", 0)
    sessions.heartbeat("n", "s", 4)

    assert sessions.expire(18.9) == []
    assert sessions.expire(19) == ["n"]
    assert not sessions.heartbeat("n", "s", 19)


def test_node_whose_connection_broke_is_down_after_the_grace() -> None:
    sessions = _table()
    sessions.register("n", "s", 0)
    sessions.mark_disconnected("n", "s", 1)

    assert sessions.next_expiry_s() == 3
    assert sessions.expire(3) == ["n"]


def test_agent_that_restarts_within_the_grace_is_not_down() -> None:
    sessions = _table()
    sessions.register("n", "old", 0)
    sessions.mark_disconnected("n", "old", 1)
    sessions.register("n", "new", 2)

    assert sessions.expire(5) == []
    assert sessions.is_current("n", "new")


def test_heartbeat_cancels_the_grace_timer_of_a_broken_stream() -> None:
    sessions = _table()
    sessions.register("n", "s", 0)
    sessions.mark_disconnected("n", "s", 1)
    sessions.heartbeat("n", "s", 2)

    assert sessions.expire(10) == []


def test_broken_connection_of_an_older_session_is_ignored() -> None:
    """A new stream may be open before the old one is detected as broken."""
    sessions = _table()
    sessions.register("n", "old", 0)
    sessions.register("n", "new", 1)
    sessions.mark_disconnected("n", "old", 2)

    assert sessions.expire(10) == []


def test_paused_agent_expires_only_after_missed_heartbeats() -> None:
    """A daemon that restarts cleanly, even slowly, keeps its tasks; a dead one does not."""
    sessions = _table()
    sessions.register("n", "s", 0)

    assert sessions.pause("n", "s", 4)
    sessions.mark_disconnected("n", "s", 4.1)

    assert sessions.expire(19) == []
    assert sessions.expire(19.1) == ["n"]
    assert not sessions.pause("n", "s", 19)


def test_shorter_period_does_not_expire_nodes_still_on_the_old_one() -> None:
    """`docker swarm update --dispatcher-heartbeat 5s` must not replace the tasks of all nodes."""
    sessions = _table()
    sessions.change_period(60)
    sessions.register("n", "s", 0)
    sessions.change_period(5)

    assert sessions.expire(60) == []
    assert sessions.heartbeat("n", "s", 60)
    assert sessions.expire(74.9) == []
    assert sessions.expire(75.1) == ["n"]


def test_pause_ends_with_the_session() -> None:
    sessions = _table()
    sessions.register("n", "old", 0)
    sessions.pause("n", "old", 1)
    sessions.register("n", "new", 2)
    sessions.mark_disconnected("n", "new", 3)

    assert sessions.expire(5) == ["n"]


def test_mass_disconnect_does_not_mark_nodes_down() -> None:
    """A manager that lacks CPU time or network must not replace the tasks of the whole cluster."""
    sessions = _table()
    nodes = [f"n{number:02}" for number in range(16)]
    for node in nodes:
        sessions.register(node, "s", 0)
    for node in nodes[:5]:
        sessions.mark_disconnected(node, "s", 1)

    assert sessions.expire(5) == []
    for node in nodes[1:]:
        sessions.register(node, "t", 6)

    assert sessions.expire(6.9) == []
    assert sessions.expire(7) == ["n00"]


def test_mass_heartbeat_timeout_on_open_connections_does_not_mark_nodes_down() -> None:
    """An overloaded manager handles calls late, while gRPC keeps the connections alive."""
    sessions = _table()
    nodes = [f"n{number}" for number in range(8)]
    for node in nodes:
        sessions.register(node, "s", 0)

    for at_s in (11, 22, 33):
        assert sessions.expire(at_s) == []
    for at_s in (34, 39, 44):
        for node in nodes[3:]:
            sessions.heartbeat(node, "s", at_s)

    assert sessions.expire(47.9) == []
    assert nodes[:3] == sessions.expire(48)


def test_mass_disconnect_still_expires_after_missed_heartbeats() -> None:
    sessions = _table()
    nodes = [f"n{number}" for number in range(6)]
    for node in nodes:
        sessions.register(node, "s", 0)
        sessions.mark_disconnected(node, "s", 1)
    for at_s in range(2, 16):
        assert sessions.expire(at_s) == []

    assert nodes == sorted(sessions.expire(16))


def test_mass_failure_threshold_grows_with_the_cluster() -> None:
    sessions = _table()
    nodes = [f"n{number:02}" for number in range(40)]
    for node in nodes:
        sessions.register(node, "s", 0)
    for node in nodes[:10]:
        sessions.mark_disconnected(node, "s", 1)

    assert nodes[:10] == sessions.expire(3)


def test_heartbeat_with_the_session_of_another_node_is_rejected() -> None:
    sessions = _table()
    sessions.register("n", "s", 0)

    assert not sessions.heartbeat("other", "s", 1)


def test_awaited_node_that_never_registers_is_down() -> None:
    """After a change of leader, every node must register with the new one."""
    sessions = _table()
    sessions.wait_for("gone", 0)
    sessions.wait_for("back", 0)
    sessions.register("back", "s", 14)

    assert sessions.expire(15) == ["gone"]


def test_suspected_node_expires_after_the_grace_time() -> None:
    """The old leader died with its node, so that node's tasks must be rescheduled."""
    sessions = _table()
    for node in ("dead", "slow"):
        sessions.wait_for(node, 0)
    sessions.suspect({"dead", "slow"}, 1)
    sessions.suspect({"dead"}, 2)

    assert sessions.next_expiry_s() == 4
    assert sessions.expire(4) == ["dead"]


def test_paused_node_is_not_suspected() -> None:
    """Its manager is silent because it stopped cleanly with its daemon."""
    sessions = _table()
    sessions.wait_for("n", 0, is_paused=True)
    sessions.suspect({"n"}, 1)

    assert sessions.expire(14.9) == []
    assert sessions.expire(15.1) == ["n"]


def test_registered_node_is_not_suspected() -> None:
    sessions = _table()
    sessions.register("n", "s", 0)
    sessions.suspect({"n"}, 1)

    assert sessions.expire(10) == []


def test_nothing_expires_in_an_empty_table() -> None:
    assert _table().next_expiry_s() is None


@given(
    st.lists(
        st.tuples(st.sampled_from(["beat", "lose", "register"]), st.sampled_from("abc")),
        max_size=40,
    )
)
def test_no_session_expires_before_next_expiry(steps: list[tuple[str, str]]) -> None:
    """A loop that sleeps until then misses no expiry."""
    sessions = _table()
    for now_s, (kind, node) in enumerate(steps):
        due_s = sessions.next_expiry_s()
        expired = sessions.expire(now_s)
        assert not expired or (due_s is not None and due_s <= now_s)
        match kind:
            case "register":
                sessions.register(node, "s", now_s)
            case "beat":
                sessions.heartbeat(node, "s", now_s)
            case _:
                sessions.mark_disconnected(node, "s", now_s)


def test_absent_nodes_expire_one_timeout_after_the_congestion() -> None:
    sessions = _table()
    sessions.wait_for("awaited", 0)
    for node in ("broken", "host alive"):
        sessions.register(node, "s", 0)
        sessions.mark_disconnected(node, "s", 1)
    sessions.mark_host_alive("host alive")

    assert sessions.expire(100, is_congested=True) == []
    assert sessions.expire(114.9) == []
    assert sessions.expire(115) == ["broken", "host alive", "awaited"]


def test_dead_node_expires_in_spite_of_endless_congestion() -> None:
    sessions = _table()
    sessions.register("n", "s", 0)

    assert sessions.expire(149, is_congested=True) == []
    assert sessions.expire(150, is_congested=True) == ["n"]


def test_suspected_node_expires_in_spite_of_congestion() -> None:
    sessions = _table()
    sessions.wait_for("n", 0)
    sessions.suspect({"n"}, 0)

    assert sessions.expire(4, is_congested=True) == ["n"]


@pytest.mark.parametrize(
    ("lost", "is_congested", "expected"),
    [("abc", False, ["a", "b", "c"]), ("abcd", False, []), ("a", True, [])],
)
def test_losses_are_not_sudden_if_they_are_many_or_the_leader_was_congested(
    lost: str, is_congested: bool, expected: list[str]
) -> None:
    sessions = _table()
    for node_id in lost:
        sessions.register(node_id, "s", 0)
        sessions.mark_disconnected(node_id, "s", 1)
    sessions.expire(1, is_congested=is_congested)

    assert sessions.list_sudden_losses(2) == expected


def test_report_does_not_shorten_the_deadline_of_a_node_on_the_old_period() -> None:
    """A task's status counts as a heartbeat, but its response does not have the new period."""
    sessions = SessionTable(60, compute_grace_period_s(60))
    sessions.register("n", "s", 0)
    sessions.change_period(5)
    sessions.heartbeat("n", "s", 10)

    assert sessions.expire(69) == []
    assert sessions.expire(70) == ["n"]
