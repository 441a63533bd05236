"""Cursors resume each node at its next event, and list few nodes."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from manager.monitoring.events.core.cursor import Cursor, CursorTracker, EventPosition, parse_cursor

NODES = ("a", "b", "c")
STEPS = st.tuples(st.sampled_from([*NODES, "compact"]), st.integers(1, 20), st.booleans())


def create_tracker(node_ids) -> CursorTracker:
    tracker = CursorTracker(Cursor("c1", EventPosition(1), 0))
    for node_id in node_ids:
        tracker.add_node(node_id)
    return tracker


@given(st.lists(STEPS))
def test_cursor_resumes_between_last_event_and_last_report(steps) -> None:
    tracker = create_tracker(NODES)
    clocks, last_events = dict.fromkeys([*NODES, "compact"], 0), dict.fromkeys(NODES, 0)
    for name, elapsed_ns, has_event in steps:
        clocks[name] += elapsed_ns
        if name == "compact":
            tracker.compact(NODES, clocks[name])
        else:
            tracker.advance_node(name, clocks[name], has_event=has_event)
            if has_event:
                last_events[name] = clocks[name]

        resumed = CursorTracker(parse_cursor(tracker.format()))
        assert all(last_events[node] <= resumed.add_node(node) <= clocks[node] for node in NODES)


def test_cursor_lists_only_nodes_that_differ_from_the_shared_time() -> None:
    node_ids = [f"n{number}" for number in range(1000)]
    tracker = create_tracker(node_ids)
    for node_id in node_ids[1:]:
        tracker.advance_node(node_id, 100, has_event=node_id == "n1")

    tracker.compact(node_ids, 50)

    assert parse_cursor(tracker.format()).node_times_ns == {"n0": 0, "n1": 100}
