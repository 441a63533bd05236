"""A service's history: what its tasks were made from."""

from __future__ import annotations

from msgspec.structs import replace

from api.types.container_spec import ContainerSpec
from api.types.services import ReplicatedService, ServiceMode
from api.types.tasks import TaskSpec
from manager.core.revisions import MAX_REVISIONS, delete_revisions, record_revision, revisions_of
from manager.core.store.query import View
from manager.core.store.state import StoreState
from manager.core.store.transaction import Transaction
from tests.unit.manager.core.store.builders import after, service, task

WEB = service("s1", "web")
NEW = after(lambda tx: tx.raise_schema(2))


def images(state: StoreState) -> list[str]:
    found = revisions_of(View(state), "s1")
    return [each.spec.TaskTemplate.ContainerSpec.Image for each in found]


def update(tx: Transaction, image: str, **spec) -> None:
    before = tx.services.need("s1")
    template = TaskSpec(ContainerSpec=ContainerSpec(Image=image))
    changed = replace(before.spec, TaskTemplate=template, **spec)
    version = before.spec_version + 1
    new = tx.services.update(replace(before, spec=changed, spec_version=version))
    record_revision(tx, before, new, "ann@host")


def create(tx: Transaction) -> None:
    record_revision(tx, None, tx.services.create(WEB), "ann@host")


def test_what_makes_new_tasks_is_a_revision_and_scaling_is_none() -> None:
    more = ServiceMode(Replicated=ReplicatedService(Replicas=5))

    state = after(create, state=NEW)
    state = after(lambda tx: update(tx, "busybox", Mode=more), state=state, index=2)
    state = after(lambda tx: update(tx, "web:2"), state=state, index=3)

    assert ["busybox", "web:2"] == images(state)


def test_a_service_from_before_begins_with_what_it_was() -> None:
    state = after(lambda tx: tx.services.create(WEB), state=NEW)

    state = after(lambda tx: update(tx, "web:2"), state=state, index=2)

    assert ["busybox", "web:2"] == images(state)
    assert ["", "ann@host"] == [each.author for each in revisions_of(View(state), "s1")]


def test_the_last_ten_are_kept_and_those_that_tasks_are_of() -> None:
    state = after(create, lambda tx: tx.tasks.create(task("t1", WEB)), state=NEW)

    for number in range(2 * MAX_REVISIONS):
        state = after(lambda tx, n=number: update(tx, f"web:{n}"), state=state, index=number + 2)

    assert ["busybox", *(f"web:{n}" for n in range(MAX_REVISIONS, 2 * MAX_REVISIONS))] == images(
        state
    )


def test_nothing_is_kept_while_an_older_manager_could_not_read_it() -> None:
    assert [] == images(after(create))


def test_the_history_goes_with_its_service() -> None:
    state = after(create, state=NEW)

    state = after(lambda tx: delete_revisions(tx, "s1"), state=state, index=2)

    assert [] == images(state)
