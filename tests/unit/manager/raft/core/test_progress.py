"""A follower's progress and inflight window."""

from __future__ import annotations

import pytest

from manager.raft.core.progress import Inflights, Progress
from manager.raft.core.status import ProgressState


def _progress(match: int = 0, next_index: int = 5, window: int = 2) -> Progress:
    progress = Progress(
        next_index=next_index,
        inflights=Inflights(window, 0),
        is_learner=False,
        is_recently_active=True,
    )
    progress.match = match
    return progress


def test_probing_sends_one_append_at_a_time() -> None:
    """More would be wasted while the member's log is unknown."""
    progress = _progress()

    progress.record_sent_entries(3, 30)

    assert progress.is_paused()
    assert progress.next == 5


def test_replicate_pipelines_appends_until_the_window_is_full() -> None:
    progress = _progress(match=4)
    progress.become_replicate()

    progress.record_sent_entries(2, 20)
    is_paused_by_one = progress.is_paused()
    progress.record_sent_entries(1, 10)

    assert not is_paused_by_one
    assert progress.is_paused()
    assert (progress.next, progress.status().inflight) == (8, 2)


def test_acknowledgement_frees_all_inflight_appends_up_to_its_index() -> None:
    inflights = Inflights(3, 0)
    for last in (5, 7, 9):
        inflights.add(last, 1)

    inflights.free_to(8)

    assert len(inflights) == 1
    assert not inflights.is_full()


def test_byte_window_admits_one_oversized_append() -> None:
    """A single append larger than the window must still be sent."""
    inflights = Inflights(100, 50)

    inflights.add(1, 80)

    assert inflights.is_full()
    with pytest.raises(AssertionError):
        inflights.add(2, 1)


def test_freeing_or_clearing_the_window_releases_its_bytes() -> None:
    inflights = Inflights(100, 50)
    inflights.add(1, 50)

    inflights.free_to(1)
    is_full_after_freeing = inflights.is_full()
    inflights.add(2, 50)
    inflights.clear()

    assert not is_full_after_freeing
    assert not inflights.is_full()


@pytest.mark.parametrize(
    ("rejected", "hint", "is_current", "next_index"),
    [(4, 2, True, 3), (4, 9, True, 4), (3, 1, False, 5), (4, 0, True, 2)],
)
def test_probe_backs_off_to_the_hint(
    rejected: int, hint: int, is_current: bool, next_index: int
) -> None:
    """`next` stays between `match` and the rejected index; stale replies change nothing."""
    progress = _progress(match=1)

    assert is_current == progress.maybe_decrement_to(rejected, hint)
    assert next_index == progress.next


def test_stale_rejection_is_ignored_while_replicating() -> None:
    """An append that arrived late is rejected after newer ones were acknowledged."""
    progress = _progress(match=6)
    progress.become_replicate()

    assert not progress.maybe_decrement_to(5, 3)
    assert progress.maybe_decrement_to(7, 3)
    assert progress.next == 7


def test_commit_index_is_sent_once() -> None:
    """It is repeated only if the append that carried it may have been rejected."""
    progress = _progress(match=4)
    progress.become_replicate()
    progress.record_sent_entries(3, 30)

    is_new_before = progress.can_bump_commit(6)
    progress.record_sent_commit(6)
    is_new_after = progress.can_bump_commit(6)
    progress.maybe_decrement_to(7, 4)

    assert (is_new_before, is_new_after) == (True, False)
    assert not progress.can_bump_commit(6)
    progress.maybe_update(6)
    assert progress.can_bump_commit(6)


def test_commit_index_beyond_sent_entries_is_not_sent() -> None:
    """A member commits only entries that it has."""
    progress = _progress(match=4)
    progress.become_replicate()
    progress.record_sent_commit(4)

    assert not progress.can_bump_commit(9)


def test_probing_resumes_after_the_snapshot_only_if_it_was_sent() -> None:
    sent, failed = _progress(match=1), _progress(match=1)
    for progress in (sent, failed):
        progress.become_snapshot(8)
        assert progress.is_paused()
    failed.pending_snapshot = 0

    sent.become_probe()
    failed.become_probe()

    assert (sent.next, failed.next) == (9, 2)
    assert ProgressState.PROBE is sent.state


def test_commit_index_is_resent_when_probing_restarts() -> None:
    """The append that carried it may have been lost with the earlier ones."""
    progress = _progress(match=4)
    progress.become_replicate()
    progress.record_sent_entries(3, 30)
    progress.record_sent_commit(7)

    progress.become_probe()
    progress.maybe_update(7)

    assert progress.can_bump_commit(7)
