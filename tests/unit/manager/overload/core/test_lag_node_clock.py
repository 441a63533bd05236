"""The clock of the nodes' deadlines, with the session table under any pattern of delays."""

from hypothesis import given
from hypothesis import strategies as st

from manager.dispatcher.core.sessions import SessionTable
from manager.overload.core.lag import NodeClock


def test_clock_stands_still_once_a_sleep_is_due() -> None:
    clock = NodeClock()
    clock.run_for(0.5, 100)
    assert [clock.read_s(now_s) for now_s in (100.25, 100.5, 160)] == [0.25, 0.5, 0.5]

    clock.run_for(0.5, 160)

    assert clock.read_s(160.25) == 0.75


@given(delays_s=st.lists(st.floats(0, 60), min_size=1, max_size=10), iterations=st.integers(0, 15))
def test_only_the_dead_node_expires_whatever_the_delays(
    delays_s: list[float], iterations: int
) -> None:
    """The leader needs some iterations of its loop to read a heartbeat, and each one is late."""
    clock, table = NodeClock(), SessionTable(period_s=5, grace_period_s=3.5)
    for node_id in ("alive", "dead"):
        table.register(node_id, "s", 0)
    now_s, next_heartbeat_s, waited, expired = 0.0, 5.0, 0, []

    for step in range(100):
        clock.run_for(0.5, now_s)
        now_s += 0.5 + delays_s[step % len(delays_s)]
        expired += table.expire(clock.read_s(now_s))
        waited += now_s >= next_heartbeat_s
        if waited > iterations:
            table.heartbeat("alive", "s", clock.read_s(now_s))
            next_heartbeat_s, waited = now_s + 5, 0

    assert expired == ["dead"]
