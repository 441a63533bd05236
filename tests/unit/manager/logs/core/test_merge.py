"""The merge of the nodes' logs by time."""

from __future__ import annotations

from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from manager.logs.core import merge as merge_module
from manager.logs.core.merge import BUFFER_BYTES, CHUNK_BYTES, WINDOW_S, LogMerge, Source
from skep.api.types.monitoring.logs import LIVE_WATERMARK_NS, LogPosition


def add_source(merge: LogMerge, watermark_ns: int = 0) -> Source:
    source = Source("node", timeout_s=10, last_seen_s=0, watermark_ns=watermark_ns)
    merge.sources.add(source)
    return source


@given(st.lists(st.lists(st.integers(1, 99)).map(sorted), max_size=5), st.randoms())
def test_any_arrival_order_gives_sorted_output_in_bounded_memory(
    logs: list[list[int]], random: Random
) -> None:
    merge, output = LogMerge(follow=False), b""
    remaining = {add_source(merge): list(log) for log in logs}
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(merge_module, "BUFFER_BYTES", 2)
        added = 0
        while remaining:
            source = random.choice([source for source in remaining if merge.has_room(source)])
            if remaining[source]:
                source.watermark_ns = remaining[source].pop(0)
                merge.add("t", [(source.watermark_ns, bytes([source.watermark_ns]))], None, 0)
                added += 1
            else:
                merge.sources.remove(source)
                del remaining[source]
            while data := merge.release(0)[0]:
                output += data
            assert added - len(output) <= 2 + len(logs)

    assert list(output) == sorted(time_ns for log in logs for time_ns in log)


def test_silent_source_holds_lines_only_until_its_timeout() -> None:
    merge = LogMerge(follow=False)
    add_source(merge)
    merge.add("t", [(5, b"line")], None, 0)

    assert merge.release(9)[0] == b""
    assert merge.compute_wake_time_s(9) == 10
    assert merge.release(10)[0] == b"line"


def test_source_that_waits_for_room_is_not_silent() -> None:
    merge = LogMerge(follow=False)
    add_source(merge).is_blocked = True
    merge.add("t", [(5, b"line")], None, 0)

    assert merge.release(1000)[0] == b""


def test_live_lines_are_sorted_within_the_window() -> None:
    merge = LogMerge(follow=True)
    add_source(merge, LIVE_WATERMARK_NS)
    merge.add("a", [(7, b"second ")], None, 0)
    merge.add("b", [(6, b"first "), (8, b"third")], None, WINDOW_S / 2)

    assert merge.release(WINDOW_S / 2)[0] == b""
    assert merge.release(WINDOW_S)[0] == b"first second "
    assert merge.release(WINDOW_S * 2)[0] == b"third"


def test_full_buffer_ends_the_window() -> None:
    merge = LogMerge(follow=True)
    merge.add("a", [(7, bytes(BUFFER_BYTES))], None, 0)

    assert len(merge.release(0)[0]) == BUFFER_BYTES


def test_backlog_is_released_in_small_chunks() -> None:
    merge = LogMerge(follow=False)
    merge.add("t", [(time_ns, bytes(CHUNK_BYTES // 2)) for time_ns in range(5)], None, 0)

    sizes = [len(merge.release(0)[0]) for _ in range(4)]

    assert sizes == [CHUNK_BYTES, CHUNK_BYTES, CHUNK_BYTES // 2, 0]


def test_position_covers_only_released_lines() -> None:
    merge = LogMerge(follow=False)
    source = add_source(merge, 6)
    merge.add("t", [(5, b"one"), (9, b"two")], LogPosition(9, 1), 0)

    assert merge.release(0) == (b"one", {"t": LogPosition(6, 0)})
    source.watermark_ns = 9
    assert merge.release(0) == (b"two", {"t": LogPosition(9, 1)})
