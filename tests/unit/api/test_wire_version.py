"""Nodes of an older release get the tasks that they can read, and no others."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from api import wire_version
from api.types.tasks import TaskSpec, TaskState
from api.wire_version import required_version, supported_version, version_plugins
from manager.cluster.nodes import render
from manager.core.dispatcher.assign import NodeAssignments
from manager.core.orchestrator.enforcer import UNREADABLE, enforce
from manager.core.store.draft import StoreDraft
from manager.core.store.query import View
from manager.core.store.state import empty_state
from manager.core.store.transaction import Transaction
from tests.unit.manager.core.scheduler.samples import (
    assigned_nodes,
    decide,
    new_scheduler,
    node,
    reasons,
    tasks,
    with_state,
)

OLD = node("old")
NEW = node("new", plugins=version_plugins(2))
PLAIN, NEWER = TaskSpec(), TaskSpec(ForceUpdate=1)


@pytest.fixture(autouse=True)
def second_version(monkeypatch: pytest.MonkeyPatch) -> None:
    """Have `ForceUpdate` be something that only nodes of a second version read."""
    monkeypatch.setitem(wire_version.ADDED, TaskSpec, {"ForceUpdate": 2})


def test_a_node_names_what_it_reads_in_its_description() -> None:
    assert (1, 2) == (supported_version(OLD.description), supported_version(NEW.description))


def test_what_uses_nothing_new_goes_out_in_the_first_version() -> None:
    assert (1, 2) == (required_version(PLAIN), required_version(NEWER))


def test_tasks_go_where_they_are_read() -> None:
    made = new_scheduler([OLD, NEW], [*tasks("web", 2, spec=NEWER)])

    assert {"web.1": "new", "web.2": "new"} == assigned_nodes(decide(made))


def test_a_task_that_no_node_reads_says_why_it_waits() -> None:
    made = new_scheduler([OLD], tasks("web", 1, spec=NEWER))

    expected = "no suitable node (this task is too new for the Skep version of 1 node)"
    assert {"web.1": expected} == reasons(decide(made))


def test_a_node_that_was_taken_back_loses_what_it_cannot_read() -> None:
    running = [
        with_state(each, TaskState.RUNNING)
        for each in (
            *tasks("new", 1, spec=NEWER, node_id="old"),
            *tasks("plain", 1, spec=PLAIN, node_id="old"),
        )
    ]

    assert [("new.1", UNREADABLE)] == [
        (each.task_id, each.reason) for each in enforce(OLD, running, lambda _: None)
    ]


def test_a_node_is_never_told_of_a_task_that_it_cannot_read() -> None:
    """An agent of the first release stops listening at the first thing that it cannot read."""
    draft = StoreDraft(empty_state())
    tx = Transaction(draft, 1)
    for service, spec in (("new", NEWER), ("plain", PLAIN)):
        for each in tasks(service, 1, spec=spec, node_id="old"):
            tx.tasks.create(with_state(each, TaskState.ASSIGNED))
    view = View(draft.freeze(version=1, sequence=1))

    def told(version: int) -> list[str]:
        return [each.ID for each in NodeAssignments("old", version).all(view).items]

    assert (["plain.1"], ["new.1", "plain.1"]) == (told(1), told(2))


def test_the_list_of_nodes_shows_which_ones_are_too_old(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(render, "VERSION", 2)

    def shown(each) -> str:
        engine = replace(each.description.Engine, EngineVersion="0.1")
        described = replace(each, description=replace(each.description, Engine=engine))
        return render.to_api(described, {}).Description.Engine.EngineVersion

    assert ("0.1 (too old for some tasks)", "0.1") == (shown(OLD), shown(NEW))
