"""A failed part of an overlay update is a problem while it keeps failing."""

import pytest

from agent.overlay.core.updates import UpdateFailures

A, B = {"the network a": "no room"}, {"the network b": "no room"}


@pytest.mark.parametrize(
    ("updates", "count"),
    [
        pytest.param([(A, True)], 0, id="first failure"),
        pytest.param([(A, False), (A, False)], 0, id="not repeated in full yet"),
        pytest.param([(A, False), (A, True)], 1, id="fails again"),
        pytest.param([(A, True), (B, True)], 0, id="another subject fails"),
        pytest.param([(A, True), (A, True), ({}, False)], 1, id="a partial update repairs nothing"),
        pytest.param([(A, True), (A, True), ({}, True)], 0, id="repaired"),
        pytest.param([(A, True), ({}, True), (A, True)], 0, id="new failure after a repair"),
    ],
)
def test_only_a_repeated_failure_is_a_problem(updates, count):
    failures = UpdateFailures()

    for reasons, is_complete in updates:
        failures.record(reasons, is_complete=is_complete)

    assert len(failures.list_problems()) == count


def test_problem_has_the_latest_reason():
    failures = UpdateFailures()

    failures.record(A, is_complete=True)
    failures.record({"the network a": "no such device"}, is_complete=True)

    (problem,) = failures.list_problems()
    assert problem.message.startswith("Skep cannot set up the network a: no such device.")
