"""The filtered view equals a filter over all objects, and reads only those of its stacks."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from manager.access.core.view import ScopedView
from manager.state.core.migrate import SCHEMA
from manager.state.core.query import View
from manager.state.core.state import StoreState
from manager.state.core.table_state import TableState
from manager.state.core.transaction import Transaction
from manager.state.objects.access import StoredUser
from manager.state.objects.owners import get_owner
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.types.auth.access import User
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from tests.unit.manager.state.core.builders import service, state_after, task

STACKS = st.sampled_from(["", "web", "web2", "web_admin"])


def build_state(services: list[tuple[str, str, int]]) -> StoreState:
    """Return services, given the field `owner`, the stack's label and the number of tasks."""

    def create(tx: Transaction) -> None:
        for number, (owner, label, count) in enumerate(services):
            new = service(f"s{number}", f"name{number}")
            spec = replace(new.spec, Labels={NAMESPACE_LABEL: label})
            stored = tx.services.create(replace(new, spec=spec, owner=owner))
            for slot in range(count):
                tx.tasks.create(task(f"t{number}.{slot}", stored, slot, "n1"))

    return state_after(create, state=state_after(lambda tx: tx.raise_schema(SCHEMA)), index=2)


@settings(max_examples=30, deadline=None)
@given(
    st.lists(st.tuples(STACKS, STACKS, st.sampled_from([0, 1, 70])), max_size=6),
    st.frozensets(STACKS.filter(bool)),
)
def test_view_lists_the_objects_of_its_stacks(
    services: list[tuple[str, str, int]], stacks: frozenset[str]
) -> None:
    state = build_state(services)
    everything, view = View(state), ScopedView(state, stacks)
    visible = [item for item in everything.services if get_owner(item) in stacks]
    tasks = [t for t in everything.tasks if t.service_id in {item.id for item in visible}]

    assert list(view.services) == view.services.by(label=NAMESPACE_LABEL) == visible
    assert list(view.tasks) == view.tasks.by(node="n1") == view.tasks.find_by_prefix("t") == tasks
    assert (len(view.services), view.tasks.count(node="n1")) == (len(visible), len(tasks))
    for item in everything.services:
        expected = [item] if item in visible else []
        assert view.services.lookup(item.id) == view.services.lookup(item.spec.Name) == expected


def test_field_owner_takes_precedence_over_the_label() -> None:
    state = build_state([("web", "web2", 0), ("", "web", 0), ("web2", "web", 0)])

    assert [item.id for item in ScopedView(state, {"web"}).services] == ["s0", "s1"]


def test_lists_read_no_objects_of_other_stacks(monkeypatch: pytest.MonkeyPatch) -> None:
    view = ScopedView(build_state([("web", "", 2), *[("web2", "", 1)] * 200]), {"web"})
    read_ids, get = set(), TableState.get

    def record(table: TableState[Any], object_id: str) -> Any:
        read_ids.add(object_id)
        return get(table, object_id)

    monkeypatch.setattr(TableState, "get", record)
    monkeypatch.delattr(TableState, "all")

    lists = [view.services, view.services.by(label=NAMESPACE_LABEL), view.tasks.by(node="n1")]

    assert [len(list(rows)) for rows in (*lists, view.tasks)] == [1, 1, 2, 2]
    assert read_ids == {"s0", "t0.0", "t0.1"}


def test_lookups_by_id_and_name_find_no_objects_of_other_stacks() -> None:
    view = ScopedView(build_state([("web", "", 1), ("web2", "", 1)]), {"web"})

    assert [view.services.get("s1"), view.services.find(name="name1")] == [None, None]
    assert ("t0.0" in view.tasks, "t1.0" in view.tasks) == (True, False)
    assert view.unfiltered.services.require("s1").id == "s1"


@pytest.mark.parametrize("stacks", [{"web"}, UNRESTRICTED])
def test_tables_without_a_rule_are_empty(stacks: set[str] | None) -> None:
    stored = StoredUser(id="u1", user=User(ID="u1", Name="alice"))
    state = state_after(lambda tx: tx.users.create(stored), state=build_state([]), index=3)
    users = ScopedView(state, stacks).users

    assert (list(users), users.get("u1"), users.find(name="alice")) == ([], None, None)
    assert len(View(state).users) == 1
