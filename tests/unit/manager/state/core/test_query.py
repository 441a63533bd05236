"""Queries on views, and the order of their results."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace

from manager.state.core.query import View
from skep.api.cluster_errors import NoSuchTask
from skep.api.types.nodes import NodeSpec
from tests.unit.manager.state.core.builders import node, service, state_after, task

WEB = service("abc1", "Web")


def _view(*items: Any) -> View:
    def create(tx: Any) -> None:
        for item in items:
            rows = {"Service": tx.services, "Task": tx.tasks, "Node": tx.nodes}
            rows[type(item).__name__].create(item)

    return View(state_after(create))


def test_lookup_tries_id_then_name_then_id_prefix() -> None:
    """The order matters: a service's name may be a prefix of another service's id."""
    view = _view(WEB, service("abd2", "abc"), service("x", "abc1"))

    assert [s.id for s in view.services.lookup("abc1")] == ["abc1"]
    assert [s.id for s in view.services.lookup("abc")] == ["abd2"]
    assert [s.id for s in view.services.lookup("ab")] == ["abc1", "abd2"]
    assert [s.id for s in view.services.lookup("a")] == ["abc1", "abd2"]
    assert [s.id for s in view.services.lookup("WEB")] == ["abc1"]
    assert view.services.lookup("") == []


def test_rows_are_sorted_by_id() -> None:
    view = _view(*(task(i, WEB, slot=n + 1) for n, i in enumerate("qdzab")))

    assert [t.id for t in view.tasks] == list("abdqz")
    assert [t.id for t in view.tasks.by(service="abc1")] == list("abdqz")
    assert 5 == len(view.tasks) == view.tasks.count(service="abc1")


def test_labels_are_found_with_and_without_their_value() -> None:
    labelled = replace(node("n1", "one"), spec=NodeSpec(Labels={"zone": "a", "ssd": ""}))
    view = _view(labelled, node("n2", "two"))

    for label in ("zone", "zone=a", "ssd", "ssd="):
        assert [n.id for n in view.nodes.by(label=label)] == ["n1"]
    assert view.nodes.by(label="zone=b") == []


def test_names_of_nodes_may_be_shared() -> None:
    view = _view(node("n1", "same"), node("n2", "Same"))

    assert [n.id for n in view.nodes.by(name="SAME")] == ["n1", "n2"]


def test_need_raises_the_not_found_error_of_the_kind() -> None:
    with pytest.raises(NoSuchTask, match="task t9 not found"):
        _view().tasks.require("t9")
