"""Nodes of an older release get only tasks whose wire version they support."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.dispatcher.core.assign import NodeAssignments
from manager.nodes import queries
from manager.orchestrator.core.enforcer import AGENT_TOO_OLD, enforce_constraints
from manager.state.core.draft import StoreDraft
from manager.state.core.query import View
from manager.state.core.state import empty_state
from manager.state.core.transaction import Transaction
from skep.api import wire_version
from skep.api.types.tasks import TaskSpec, TaskState
from skep.api.wire_version import build_version_plugins, required_version, supported_version
from tests.unit.manager.scheduler.core.samples import (
    assigned_nodes,
    decide,
    new_scheduler,
    node,
    reasons,
    tasks,
    with_state,
)

OLD = node("old")
NEW = node("new", plugins=build_version_plugins(2))
PLAIN, NEWER = TaskSpec(), TaskSpec(ForceUpdate=1)


@pytest.fixture(autouse=True)
def second_version(monkeypatch: pytest.MonkeyPatch) -> None:
    """Declare `ForceUpdate` as a field that wire version 2 added."""
    monkeypatch.setitem(wire_version.ADDED_FIELDS, TaskSpec, {"ForceUpdate": 2})


def test_node_advertises_wire_version_in_description() -> None:
    assert (supported_version(OLD.description), supported_version(NEW.description)) == (1, 2)


def test_value_without_new_fields_needs_version_1() -> None:
    assert (required_version(PLAIN), required_version(NEWER)) == (1, 2)


def test_scheduler_picks_nodes_that_support_the_version() -> None:
    scheduler = new_scheduler([OLD, NEW], [*tasks("web", 2, spec=NEWER)])

    assert assigned_nodes(decide(scheduler)) == {"web.1": "new", "web.2": "new"}


def test_task_too_new_for_all_nodes_reports_why_it_is_pending() -> None:
    scheduler = new_scheduler([OLD], tasks("web", 1, spec=NEWER))

    expected = "no suitable node (this task is too new for the Skep version of 1 node)"
    assert reasons(decide(scheduler)) == {"web.1": expected}


def test_downgraded_node_loses_unsupported_tasks() -> None:
    running = [
        with_state(task, TaskState.RUNNING)
        for task in (
            *tasks("new", 1, spec=NEWER, node_id="old"),
            *tasks("plain", 1, spec=PLAIN, node_id="old"),
        )
    ]

    assert [
        (eviction.task_id, eviction.reason)
        for eviction in enforce_constraints(OLD, running, lambda _: None)
    ] == [("new.1", AGENT_TOO_OLD)]


def test_assignments_omit_unsupported_tasks() -> None:
    """An agent of the first release closes its stream at any message that it cannot decode."""
    draft = StoreDraft(empty_state())
    tx = Transaction(draft, 1)
    for service, spec in (("new", NEWER), ("plain", PLAIN)):
        for task in tasks(service, 1, spec=spec, node_id="old"):
            tx.tasks.create(with_state(task, TaskState.ASSIGNED))
    view = View(draft.freeze(version=1, sequence=1))

    def assigned_ids(version: int) -> list[str]:
        return [task.ID for task in NodeAssignments("old", version).compute_complete(view).items]

    assert (assigned_ids(1), assigned_ids(2)) == (["plain.1"], ["new.1", "plain.1"])


def test_node_list_marks_outdated_nodes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(queries, "TASK_VERSION", 2)

    def engine_version(member) -> str:
        engine = replace(member.description.Engine, EngineVersion="0.1")
        described = replace(member, description=replace(member.description, Engine=engine))
        return queries.to_api(described, {}).Description.Engine.EngineVersion

    assert (engine_version(OLD), engine_version(NEW)) == ("0.1 (too old for some tasks)", "0.1")
