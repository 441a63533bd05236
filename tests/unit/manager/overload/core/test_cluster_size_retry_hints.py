"""When refused callers should return."""

from collections import Counter

from manager.overload.core.cluster_size import MAX_RETRY_AFTER_S, RetryHints


def test_callers_are_spread_at_the_pace_of_the_queue() -> None:
    hints = RetryHints()
    for step in range(1, 1000):
        hints.record_admission(0, step / 10)

    returns = Counter(hints.reserve_retry_delay_s(100) for _ in range(100))

    assert returns == dict.fromkeys(range(1, 11), 10)


def test_hint_has_a_limit_and_falls_after_a_pause() -> None:
    hints = RetryHints()

    assert max(hints.reserve_retry_delay_s(0) for _ in range(5000)) == MAX_RETRY_AFTER_S
    assert hints.reserve_retry_delay_s(MAX_RETRY_AFTER_S) == 1
