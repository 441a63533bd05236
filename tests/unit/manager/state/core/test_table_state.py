"""Each version of a table keeps its content, whatever is committed later."""

from __future__ import annotations

import gc
import sys
import threading
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from manager.state.core import storage, table_state
from manager.state.core.draft import TableDraft
from manager.state.core.table_state import TableState, create_table
from manager.state.core.tables import TASKS
from manager.state.objects.task import Task
from tests.support.examples import scaled

IDS = [f"t{number}" for number in range(6)]
NODE_IDS = ["n1", "n2", "n3"]
WRITES = st.dictionaries(st.sampled_from(IDS), st.sampled_from([None, "", *NODE_IDS]), min_size=1)
# The first number chooses a version; negative ones choose the newest.
STEPS = st.lists(
    st.tuples(st.sampled_from(["commit", "commit", "read", "forget"]), st.integers(-20, 9), WRITES),
    max_size=40,
)


def build_writes(node_ids: dict[str, str | None]) -> dict[str, Task | None]:
    return {
        id_: None if node_id is None else Task(id=id_, node_id=node_id)
        for id_, node_id in node_ids.items()
    }


def apply_writes(model: dict[str, Task], writes: dict[str, Task | None]) -> dict[str, Task]:
    return {id_: task for id_, task in (model | writes).items() if task is not None}


def assert_content(table: TableState[Task] | TableDraft[Task], model: dict[str, Task]) -> None:
    assert [table.get(id_) for id_ in IDS] == [model.get(id_) for id_ in IDS]
    assert sorted(table.all(), key=lambda task: task.id) == [model[id_] for id_ in sorted(model)]
    assert table.size() == len(model)
    for node_id in NODE_IDS:
        ids = sorted(id_ for id_, task in model.items() if task.node_id == node_id)
        assert sorted(table.ids("node", node_id)) == ids
        assert table.count("node", node_id) == len(ids)
        in_bucket = table.intersect({"bucket": "t0", "node": node_id})
        assert sorted(in_bucket) == [id_ for id_ in ids if id_ == "t0"]
    if isinstance(table, TableState):
        assert table.list_keys("node") == sorted({task.node_id for task in model.values()} - {""})


@pytest.mark.slow
@settings(max_examples=scaled(150))
@given(STEPS)
def test_versions_keep_their_content_through_commits_and_compactions(steps: list[Any]) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(table_state, "COMPACT_AFTER_CHANGES", 5)
        patch.setattr(storage, "MAX_TUPLE_IDS", 2)
        versions: list[tuple[TableState[Task], dict[str, Task]]] = [(create_table(TASKS), {})]
        for action, number, node_ids in steps:
            position = number % len(versions) if number >= 0 else -1
            table, model = versions[position]
            if action == "commit":
                writes = build_writes(node_ids)
                versions.append((table.commit(writes), apply_writes(model, writes)))
            elif action == "read":
                assert_content(table, model)
            elif len(versions) > 1:
                del versions[position % (len(versions) - 1)]

        for table, model in versions:
            assert_content(table, model)


@settings(max_examples=scaled(50))
@given(WRITES, st.lists(WRITES, max_size=5))
def test_draft_reads_its_writes_and_leaves_its_base(stored: Any, steps: list[Any]) -> None:
    base = create_table(TASKS).commit(build_writes(stored))
    base_model = model = apply_writes({}, build_writes(stored))
    draft = TableDraft(base)

    for writes in map(build_writes, steps):
        for id_, task in writes.items():
            draft.put(id_, task)
        model = apply_writes(model, writes)
        assert_content(draft, model)

    assert_content(draft.freeze(), model)
    assert_content(base, base_model)


def test_ids_that_were_returned_do_not_change() -> None:
    tasks = [Task(id=f"t{number}", node_id="n1") for number in range(storage.MAX_TUPLE_IDS * 2)]
    table = create_table(TASKS, tasks)
    ids = table.ids("node", "n1")

    table.commit({"t0": None})

    assert set(ids) == {task.id for task in tasks}


@pytest.mark.parametrize("is_read", [False, True])
def test_forgotten_version_does_not_keep_later_changes(
    monkeypatch: pytest.MonkeyPatch, is_read: bool
) -> None:
    monkeypatch.setattr(table_state, "COMPACT_AFTER_CHANGES", 20)
    table = forgotten = create_table(TASKS, [Task(id="kept")])
    gc.collect(0)
    blocks = sys.getallocatedblocks()

    for number in range(5_000):
        new = Task(id=f"t{number}")
        table = table.commit({new.id: new, f"t{number - 1}": None, "kept": Task(id="kept", slot=1)})
        if is_read:
            forgotten.get("kept")

    assert sys.getallocatedblocks() - blocks < 2_000
    assert forgotten.objects == {"kept": Task(id="kept")}


def test_thread_reads_consistent_versions_during_commits() -> None:
    def build_version(number: int) -> dict[str, Task | None]:
        return {id_: Task(id=id_, slot=number, node_id=NODE_IDS[number % 3]) for id_ in ids}

    def read() -> None:
        while not is_done.is_set():
            version, number = newest
            slots = {task.slot for task in (*map(version.get, ids), *version.all()) if task}
            on_node = version.ids("node", NODE_IDS[number % 3])
            results.append((slots, len(on_node)) == ({number}, len(ids)))

    ids = [f"t{number}" for number in range(30)]
    newest = create_table(TASKS, lock=threading.RLock()).commit(build_version(0)), 0
    results: list[bool] = []
    is_done, thread, interval_s = (
        threading.Event(),
        threading.Thread(target=read),
        sys.getswitchinterval(),
    )
    sys.setswitchinterval(1e-5)
    thread.start()
    try:
        while thread.is_alive() and (len(results) < 300 or newest[1] < 300):
            newest = newest[0].commit(build_version(newest[1] + 1)), newest[1] + 1
    finally:
        is_done.set()
        thread.join()
        sys.setswitchinterval(interval_s)

    assert len(results) >= 300
    assert all(results)
