"""Detection of stuck flows: a working connection to a draining task never counts."""

from __future__ import annotations

from engine.overlay.core.stuck_flows import StuckFlowDetector


def test_unanswered_syn_is_stuck_at_the_second_check() -> None:
    suspects = StuckFlowDetector()

    results = [
        suspects.is_stuck(b"a", is_answered=False, unacked_s=None, now_s=now_s)
        for now_s in (5.0, 6.0)
    ]

    assert results == [False, True]


def test_answered_syn_is_no_longer_suspected() -> None:
    suspects = StuckFlowDetector()

    suspects.is_stuck(b"a", is_answered=False, unacked_s=None, now_s=5.0)
    assert suspects
    assert not suspects.is_stuck(b"a", is_answered=True, unacked_s=None, now_s=6.0)

    assert not suspects


def test_unacknowledged_data_is_stuck_only_after_silence() -> None:
    """A recent retransmit may still get a reply, however old the flow is."""
    suspects = StuckFlowDetector()

    results = [
        suspects.is_stuck(b"a", is_answered=True, unacked_s=unacked_s, now_s=now_s)
        for now_s, unacked_s in ((1.0, 0), (2.0, 2), (9.0, 1), (12.0, 3))
    ]

    assert results == [False, False, False, True]


def test_suspect_expires_after_a_minute() -> None:
    suspects = StuckFlowDetector()
    suspects.is_stuck(b"a", is_answered=True, unacked_s=1, now_s=5.0)

    suspects.expire(64.0)
    assert suspects
    suspects.expire(65.0)

    assert not suspects
