"""The linearizability checker, on known histories and against an exhaustive search."""

from __future__ import annotations

import itertools

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.sim.linearizability import NEVER, Operation, Undecided, Violation, check
from tests.support.examples import scaled


def read(value: int, begin: float, end: float, key: str = "a") -> Operation:
    return Operation("read", key, value, begin, end)


def write(value: int, begin: float, end: float = NEVER, key: str = "a") -> Operation:
    return Operation("write", key, value, begin, end)


def swap(
    expected: int, value: int, begin: float, end: float = NEVER, *, is_done: bool | None = None
) -> Operation:
    return Operation("swap", "a", value, begin, end, expected, is_done)


@pytest.mark.parametrize(
    "history",
    [
        [],
        [read(0, 0, 1)],
        [write(1, 0, 1), read(1, 2, 3)],
        [write(1, 0, 3), read(0, 1, 2)],
        [write(1, 0, 3), read(1, 1, 2)],
        [write(1, 0, 5), write(2, 0, 5), read(2, 1, 2), read(1, 3, 4)],
        [write(1, 0), read(0, 1, 2), read(1, 3, 4)],
        [write(1, 0), read(0, 1, 2), read(0, 3, 4)],
        [write(1, 0), write(2, 1, 2), read(2, 3, 4), read(1, 5, 6), read(1, 7, 8)],
        [swap(0, 1, 0, 1, is_done=True), swap(0, 2, 2, 3, is_done=False), read(1, 4, 5)],
        [swap(0, 1, 0), read(1, 1, 2)],
        [swap(5, 1, 0), read(0, 1, 2), write(5, 2, 3), read(1, 4, 5)],
        [swap(0, 1, 0), swap(0, 2, 1, 2, is_done=True), read(2, 3, 4)],
        [write(1, 0, 1, key="a"), write(2, 0, 1, key="b"), read(1, 2, 3), read(2, 2, 3, key="b")],
    ],
)
def test_linearizable_histories_pass(history: list[Operation]) -> None:
    assert check(history) is None


@pytest.mark.parametrize(
    "history",
    [
        [read(1, 0, 1)],
        [write(1, 0, 1), read(0, 2, 3)],
        [write(1, 0, 1), write(2, 2, 3), read(1, 4, 5)],
        [write(1, 0, 9), read(1, 1, 2), read(0, 3, 4)],
        [write(1, 0), read(1, 1, 2), read(0, 3, 4)],
        [write(1, 5), read(1, 1, 2)],
        [write(1, 0, 9), write(2, 0, 9), read(2, 1, 2), read(1, 3, 4), read(2, 5, 6)],
        [swap(0, 1, 0, 1, is_done=True), swap(0, 2, 2, 3, is_done=True)],
        [swap(0, 1, 0, 4, is_done=True), swap(0, 2, 0, 4, is_done=True)],
        [swap(0, 1, 0, 1, is_done=False)],
        [swap(5, 1, 0), read(1, 1, 2)],
        [write(1, 0, 1, key="b"), read(1, 2, 3)],
    ],
)
def test_violations_are_detected(history: list[Operation]) -> None:
    """The cases are lost updates, stale reads, values that were never written, and split brain."""
    assert isinstance(check(history), Violation)


def test_violation_names_the_register_and_its_operations() -> None:
    stale = [write(1, 0, 1, key="b"), read(0, 2, 3, key="b")]

    violation = check([write(9, 0, 1), *stale])

    assert violation is not None
    assert violation.key == "b"
    assert set(stale) == set(violation.operations)


def test_search_over_the_limit_raises_undecided() -> None:
    with pytest.raises(Undecided):
        check([write(value, 0, 100) for value in range(1, 30)] + [read(99, 1, 100)], limit=1000)


def brute_force(history: list[Operation]) -> bool:
    """Return whether any order explains the history, by trying all orders."""
    completed = [operation for operation in history if operation.end != NEVER]
    unknown = [operation for operation in history if operation.end == NEVER]
    candidates = (
        completed + list(subset)
        for count in range(len(unknown) + 1)
        for subset in itertools.combinations(unknown, count)
    )
    return any(
        explains(order) for operations in candidates for order in itertools.permutations(operations)
    )


def explains(order: tuple[Operation, ...]) -> bool:
    """Return whether an order respects real time and the semantics of a register."""
    state = 0
    latest_begin = float("-inf")
    for operation in order:
        next_state = operation.after(state)
        if operation.end < latest_begin or next_state is None:
            return False
        latest_begin = max(latest_begin, operation.begin)
        state = next_state
    return True


@st.composite
def operations(draw: st.DrawFn) -> Operation:
    """Draw an operation on a register with few values, at few moments."""
    begin = draw(st.integers(0, 6))
    kind = draw(st.sampled_from(["read", "write", "swap"]))
    end = begin + 1 + draw(st.integers(0, 4)) + 0.5
    value, expected = draw(st.integers(0, 2)), draw(st.integers(0, 2))
    if kind == "read":
        return read(value, begin, end)
    if draw(st.integers(0, 3)) == 0:
        end = NEVER
    if kind == "write":
        return write(value, begin, end)
    is_done = None if end == NEVER else draw(st.booleans())
    return swap(expected, value, begin, end, is_done=is_done)


@pytest.mark.slow
@settings(max_examples=scaled(300))
@given(st.lists(operations(), max_size=6))
def test_checker_agrees_with_brute_force_on_small_histories(history: list[Operation]) -> None:
    assert brute_force(history) == (check(history) is None)


@settings(max_examples=scaled(100))
@given(st.lists(st.tuples(operations(), st.floats(0, 1.5), st.floats(0, 1.5)), max_size=30))
def test_history_of_a_sequential_execution_always_passes(
    drawn: list[tuple[Operation, float, float]],
) -> None:
    """Operations take effect one after another, but seem to begin earlier and end later."""
    state, history = 0, []
    for time, (operation, before, after) in enumerate(drawn):
        begin, end = time - before, time + after
        match operation.kind:
            case "read":
                history.append(read(state, begin, end))
            case "write":
                history.append(write(operation.value, begin, end))
                state = operation.value
            case "swap":
                matches = state == operation.expected
                history.append(
                    swap(operation.expected, operation.value, begin, end, is_done=matches)
                )
                state = operation.value if matches else state

    assert check(history) is None
