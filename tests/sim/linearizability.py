"""A linearizability checker for histories of register operations.

The search is Wing and Gong's, with Lowe's memoization. It looks for an order of the operations that
respects real time (an operation that ended before another began comes first) and the semantics of a
register. Registers are independent, so each is checked separately. An operation with an unknown
outcome may take effect at any time after it began, or never: it has no end time.
Source: J. M. Wing, C. Gong, "Testing and verifying concurrent objects", 1993; G. Lowe, "Testing for
linearizability", 2017.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Literal

UNKNOWN = None
NEVER = math.inf


@dataclass(frozen=True, slots=True)
class Operation:
    """One client operation, with its start and end times.

    value:    the value written or read.
    expected: for a compare-and-swap, the value that must be present for `value` to be written.
    is_done:  for a compare-and-swap, whether it succeeded; UNKNOWN if the client cannot know.
    end:      NEVER for a write or swap whose outcome is unknown.
    """

    kind: Literal["read", "write", "swap"]
    key: str
    value: int
    begin: float
    end: float
    expected: int = 0
    is_done: bool | None = UNKNOWN

    def after(self, state: int) -> int | None:
        """Return the register's next value, None if this cannot happen with the present one."""
        match self.kind:
            case "read":
                return state if state == self.value else None
            case "write":
                return self.value
            case "swap":
                matches = state == self.expected
                if self.is_done is not UNKNOWN and self.is_done != matches:
                    return None
                return self.value if matches else state


@dataclass(frozen=True, slots=True)
class Violation:
    """A register whose history is not linearizable, and its operations near the failure."""

    key: str
    operations: tuple[Operation, ...]


class Undecided(Exception):
    """The search exceeded its limit: too many operations overlap."""


def check(
    history: Iterable[Operation], initial: int = 0, limit: int = 2_000_000
) -> Violation | None:
    """Return None if the history is linearizable, else the violation. Errors: Undecided."""
    by_key: dict[str, list[Operation]] = defaultdict(list)
    for operation in history:
        by_key[operation.key].append(operation)
    for key, operations in sorted(by_key.items()):
        dead_end = _search(operations, initial, limit)
        if dead_end is not None:
            return Violation(key, tuple(_operations_around(operations, dead_end)))
    return None


class _Event:
    """The call or return of an operation, in a doubly linked list."""

    __slots__ = ("after", "before", "end", "number", "operation")

    def __init__(self, number: int, operation: Operation) -> None:
        self.number = number
        self.operation = operation
        self.end: _Event | None = None  # for a call: its return event
        self.before: _Event | None = None
        self.after: _Event | None = None


def _link_events(operations: list[Operation]) -> _Event:
    """Return the head of a list of events in time order; at equal times, calls come first."""
    timed: list[tuple[float, int, _Event]] = []
    for number, operation in enumerate(operations):
        begin, end = _Event(number, operation), _Event(number, operation)
        begin.end = end
        timed += [(operation.begin, 0, begin), (operation.end, 1, end)]
    timed.sort(key=lambda item: item[:2])
    head = last = _Event(-1, operations[0])
    for _, _, event in timed:
        last.after, event.before = event, last
        last = event
    return head


def _lift(begin: _Event) -> None:
    """Take an operation out of the list."""
    for event in (begin, begin.end):
        assert event is not None
        assert event.before is not None
        event.before.after = event.after
        if event.after is not None:
            event.after.before = event.before


def _unlift(begin: _Event) -> None:
    """Put an operation back into the list."""
    for event in (begin.end, begin):
        assert event is not None
        assert event.before is not None
        event.before.after = event
        if event.after is not None:
            event.after.before = event


def _search(operations: list[Operation], state: int, limit: int) -> float | None:
    """Return None if a linearization exists, else the latest time that any attempt reached."""
    head = _link_events(operations)
    linearized, tried = 0, {(0, state)}
    stack: list[tuple[_Event, int]] = []
    furthest = -math.inf
    event = head.after
    while head.after is not None:
        limit -= 1
        if limit < 0:
            raise Undecided
        assert event is not None
        if event.end is not None:
            next_state = event.operation.after(state)
            bit = 1 << event.number
            if next_state is not None and (linearized | bit, next_state) not in tried:
                tried.add((linearized | bit, next_state))
                stack.append((event, state))
                state, linearized = next_state, linearized | bit
                _lift(event)
                event = head.after
            else:
                event = event.after
        else:
            # An operation returned before it could be linearized: backtrack.
            furthest = max(furthest, event.operation.end)
            if event.operation.end == NEVER:
                return None  # the remaining operations may never have taken effect
            if not stack:
                return furthest
            event, state = stack.pop()
            linearized &= ~(1 << event.number)
            _unlift(event)
            event = event.after
    return None


def _operations_around(operations: list[Operation], time: float) -> list[Operation]:
    """Return the operations that overlap a time, and the last few before it."""
    started = sorted((item for item in operations if item.begin <= time), key=lambda item: item.end)
    return started[-12:]
