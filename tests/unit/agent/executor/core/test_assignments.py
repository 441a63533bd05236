"""Complete and incremental changes of a node's assignments."""

from __future__ import annotations

from agent.executor.core.assignments import Assignments, AssignmentsMessage
from skep.api.types.cluster.assignments import AssignedConfig, AssignedSecret, AssignedTask

ONE, TWO = AssignedTask(ID="1"), AssignedTask(ID="2")
SECRET = AssignedSecret(ID="1", Data=b"x")


def test_changes_add_replace_and_remove() -> None:
    changed = AssignedTask(ID="1", Slot=5)
    start = Assignments().apply([AssignmentsMessage(items=(ONE, SECRET), is_complete=True)])

    result = start.apply(
        [AssignmentsMessage(items=(changed, TWO), removed=((AssignedSecret, "1"),))]
    )

    assert result.tasks == {"1": changed, "2": TWO}
    assert result.secrets == {}


def test_kinds_do_not_mix() -> None:
    """Ids are unique within a kind."""
    start = Assignments().apply([AssignmentsMessage(items=(ONE, SECRET, AssignedConfig(ID="1")))])

    result = start.apply([AssignmentsMessage(removed=((AssignedTask, "1"),))])

    assert (result.tasks, result.secrets, set(result.configs)) == ({}, {"1": SECRET}, {"1"})


def test_complete_change_in_several_messages_replaces_everything() -> None:
    """After a lost session, the node cannot know which changes it missed."""
    start = Assignments().apply([AssignmentsMessage(items=(ONE,))])

    result = start.apply(
        [
            AssignmentsMessage(items=(SECRET,), is_complete=True, more_follows=True),
            AssignmentsMessage(items=(TWO,), is_complete=True),
        ]
    )

    assert (result.tasks, result.secrets) == ({"2": TWO}, {"1": SECRET})
