"""The limit on bytes in flight, on a simulated link."""

from __future__ import annotations

from collections import deque

import pytest

from protos.tunnel_pacing import Pacer

DURATION_S = 60


@pytest.mark.parametrize("bytes_per_s", [100_000, 600_000, 12_000_000])
@pytest.mark.parametrize("round_trip_s", [0.001, 0.1])
def test_sender_fills_the_link_without_a_long_queue(bytes_per_s: int, round_trip_s: float) -> None:
    pacer, ack_times_s = Pacer(), deque[float]()
    now_s = link_free_s = longest_wait_s = sent_bytes = 0

    while now_s < DURATION_S:
        while (size := min(pacer.available_bytes, 1 << 20)) > 0:
            sent_bytes += size
            link_free_s = max(link_free_s, now_s) + size / bytes_per_s
            longest_wait_s = max(longest_wait_s, link_free_s - now_s)
            if pacer.on_send(size, now_s):
                ack_times_s.append(link_free_s + round_trip_s)
        now_s = ack_times_s.popleft()
        pacer.on_acks(1, now_s)

    assert longest_wait_s < 0.5
    assert sent_bytes > 0.6 * bytes_per_s * DURATION_S


def test_acknowledgement_without_a_request_is_ignored() -> None:
    pacer = Pacer()

    pacer.on_acks(1 << 31, 1.0)

    assert pacer.available_bytes == Pacer().available_bytes
