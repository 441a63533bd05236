"""Assignments reach nodes of this and of earlier releases."""

from __future__ import annotations

import pytest

from agent.tasks.assignments_wire import assignments_from_wire
from manager.dispatcher.assignments_wire import change_to_wire
from manager.dispatcher.core.assign import AssignmentChange
from skep.api.types.cluster.assignments import AssignedSecret, AssignedTask
from skep.api.wire_version import VERSION

ITEMS = [AssignedSecret(ID="s", Data=b"x"), AssignedTask(ID="a"), AssignedTask(ID="b", Slot=2)]


@pytest.mark.parametrize(("version", "plain_tasks"), [(0, 0), (VERSION - 1, 0), (VERSION, 2)])
def test_only_a_node_of_the_leaders_version_gets_tasks_without_keys(
    version: int, plain_tasks: int
) -> None:
    (message,) = change_to_wire(version, (AssignmentChange(ITEMS, []), True))

    assert len(message.tasks) == plain_tasks
    assert [*assignments_from_wire(message).items] == ITEMS


@pytest.mark.parametrize("version", [0, VERSION])
def test_large_change_is_split(version: int) -> None:
    tasks = [AssignedTask(ID=name, ServiceLabels={"a": "x" * 600_000}) for name in "abc"]

    messages = change_to_wire(version, (AssignmentChange([*tasks], []), True))

    parts = [(len(part.items), part.more_follows) for part in map(assignments_from_wire, messages)]
    assert parts == [(2, True), (1, False)]
