"""Scripted schedules that random runs rarely find; correct Raft survives them."""

from __future__ import annotations

import pytest

from manager.raft.core.messages import Message, MessageKind
from tests.sim.manual_cluster import ManualCluster
from tests.sim.mutations import older_terms_commit_by_counting, stale_acknowledgements_count
from tests.sim.schedule.oracle import InvariantViolation
from tests.sim.schedule.plan import Plan

_LARGE = b"x" * 190  # fills an append alone


def old_entry_on_a_majority() -> None:
    """Play figure 8 of the Raft paper: a majority has an entry of an old term; it is replaced."""
    cluster = ManualCluster(5)
    cluster.elect(1, (2, 3, 4, 5))
    cluster.send_heartbeats(1)
    cluster.run(lambda _: True)
    cluster.propose(1, _LARGE)
    cluster.run(lambda m: {m.sender, m.to} == {1, 2})
    cluster.elect(5, (3, 4))
    cluster.elect(1, (2, 3, 4))
    cluster.send_heartbeats(1)
    # Member 3 gets the old entry, but not yet the entry of the leader's own term.
    old = cluster.last_index(1) - 1
    cluster.run(
        lambda m: (
            {m.sender, m.to} <= {1, 2, 3}
            and not (m.to == 3 and m.index == old and cluster.last_index(3) == old)
        )
    )
    assert old == cluster.last_index(3)
    cluster.elect(5, (3, 4))
    cluster.send_heartbeats(5)
    cluster.run(lambda m: 1 not in {m.sender, m.to})


def late_acknowledgement() -> None:
    """Let the acknowledgement of replaced entries reach their leader when it leads again."""
    cluster = ManualCluster(5)
    cluster.elect(1, (2, 3, 4, 5))
    cluster.send_heartbeats(1)
    cluster.run(lambda _: True)
    cluster.propose(1, b"a")
    cluster.propose(1, b"b")
    late: list[Message] = []

    def keep(message: Message) -> bool:
        if message.kind is MessageKind.APPEND_REPLY:
            late.append(message)
        return message.to == 2

    cluster.run(keep)
    cluster.elect(3, (4, 5))
    cluster.send_heartbeats(3)
    cluster.run(lambda _: True)
    cluster.elect(1, (2, 3, 4, 5))
    cluster.send_heartbeats(1)
    cluster.run(lambda m: {m.sender, m.to} == {1, 4})
    for message in late:
        cluster.deliver(message)
    cluster.elect(5, (2, 3))
    cluster.send_heartbeats(5)
    cluster.run(lambda m: 1 not in {m.sender, m.to})


@pytest.mark.parametrize("scenario", [old_entry_on_a_majority, late_acknowledgement])
def test_invariants_hold_in_scripted_scenario(scenario: object) -> None:
    assert callable(scenario)
    scenario()


def test_committing_old_terms_by_counting_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    """Raft §5.4.2."""
    older_terms_commit_by_counting(monkeypatch, Plan())

    with pytest.raises(InvariantViolation):
        old_entry_on_a_majority()


def test_counting_stale_acknowledgements_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    """An acknowledgement is valid only in its own term."""
    stale_acknowledgements_count(monkeypatch, Plan())

    with pytest.raises((InvariantViolation, AssertionError)):
        late_acknowledgement()
