"""Cursors of the event stream: a reader's position in the Raft log and in each node's history.

A position in a node's history is a timestamp on that node's clock. All timestamps between the
node's last delivered event and the end of its last batch are equivalent, because the stream would
resume at the same event. Most nodes can therefore use one recent timestamp, the *shared time*. A
cursor lists only the exceptions: nodes that have newer events, have a skewed clock, or are
unreachable.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from typing import NamedTuple

from msgspec import Struct, field

from skep.api.errors import InvalidArgument

_KEY_LENGTH = 8
_NUMBER = "[0-9a-f]{1,16}"
_CURSOR = re.compile(rf"(\w+)-({_NUMBER})-({_NUMBER})-({_NUMBER})((?:\.\w+-{_NUMBER})*)", re.ASCII)


class EventPosition(NamedTuple):
    """The next event to deliver: the index of a log entry, and the event's number within it."""

    entry: int
    number: int = 0


class Cursor(Struct, frozen=True):
    """A position in the stream. Nodes that `node_times_ns` omits are at `shared_time_ns`."""

    cluster_key: str
    log: EventPosition
    shared_time_ns: int
    node_times_ns: dict[str, int] = field(default_factory=dict)


def to_short_id(object_id: str) -> str:
    """Return the short form of a cluster or node id that cursors use."""
    return object_id[:_KEY_LENGTH]


def format_cursor(cursor: Cursor) -> str:
    """Return a cursor as text that needs no quoting in a shell or a URL."""
    log = cursor.log
    nodes = "".join(f".{key}-{time_ns:x}" for key, time_ns in cursor.node_times_ns.items())
    return f"{cursor.cluster_key}-{log.entry:x}-{log.number:x}-{cursor.shared_time_ns:x}{nodes}"


def parse_cursor(text: str) -> Cursor:
    """Parse the text of a cursor. Errors: InvalidArgument."""
    match = _CURSOR.fullmatch(text)
    if match is None:
        raise InvalidArgument(
            f"invalid cursor {text[:64]!r}: pass the Cursor of an event unchanged"
        )
    entry, number, shared_time_ns = (int(digits, 16) for digits in match.group(2, 3, 4))
    nodes = (node.split("-") for node in match[5].split(".")[1:])
    node_times_ns = {key: int(digits, 16) for key, digits in nodes}
    return Cursor(match[1], EventPosition(entry, number), shared_time_ns, node_times_ns)


class CursorTracker:
    """The position of one reader, which advances as events are delivered."""

    def __init__(self, start: Cursor) -> None:
        self.log = start.log
        self._cluster_key = start.cluster_key
        self._shared_time_ns = start.shared_time_ns
        self._node_times_ns = dict(start.node_times_ns)
        # For each node, the range of timestamps from which reading resumes at its next event.
        self._resume_ranges = {
            key: (time_ns, time_ns) for key, time_ns in self._node_times_ns.items()
        }

    def format(self) -> str:
        """Return the current position as a cursor string."""
        return format_cursor(
            Cursor(self._cluster_key, self.log, self._shared_time_ns, self._node_times_ns)
        )

    def add_node(self, node_id: str) -> int:
        """Track a node, and return the timestamp after which to read its events."""
        return self._resume_ranges.setdefault(to_short_id(node_id), (self._shared_time_ns,) * 2)[1]

    def advance_node(self, node_id: str, time_ns: int, *, has_event: bool) -> None:
        """Advance a node's position to `time_ns`, which is an event's timestamp if `has_event`."""
        key = to_short_id(node_id)
        if key in self._resume_ranges:
            earliest_ns = time_ns if has_event else min(self._resume_ranges[key][0], time_ns)
            self._resume_ranges[key] = (earliest_ns, time_ns)
            self._update_node_time(key)

    def compact(self, node_ids: Collection[str], shared_time_ns: int) -> None:
        """Stop tracking nodes that are not in `node_ids`, and advance the shared time.

        Every node in `node_ids` must already have been added with `add_node`.
        """
        self._shared_time_ns = max(self._shared_time_ns, shared_time_ns)
        self._resume_ranges = {key: self._resume_ranges[key] for key in map(to_short_id, node_ids)}
        self._node_times_ns = {}
        for key in self._resume_ranges:
            self._update_node_time(key)

    def _update_node_time(self, key: str) -> None:
        earliest_ns, latest_ns = self._resume_ranges[key]
        if earliest_ns <= self._shared_time_ns <= latest_ns:
            self._node_times_ns.pop(key, None)
        else:
            self._node_times_ns[key] = latest_ns
