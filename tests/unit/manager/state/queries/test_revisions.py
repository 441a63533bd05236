"""A service's revision history."""

from __future__ import annotations

from msgspec.structs import replace

from manager.state.core.query import View
from manager.state.core.state import StoreState
from manager.state.core.transaction import Transaction
from manager.state.queries.revisions import (
    MAX_REVISIONS,
    delete_revisions,
    record_revision,
    revisions_of,
)
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.services import ReplicatedService, ServiceMode
from skep.api.types.tasks import TaskSpec
from tests.unit.manager.state.core.builders import service, state_after, task

WEB = service("s1", "web")
NEW = state_after(lambda tx: tx.raise_schema(2))


def images(state: StoreState) -> list[str]:
    revisions = revisions_of(View(state), "s1")
    return [revision.spec.TaskTemplate.ContainerSpec.Image for revision in revisions]


def update(tx: Transaction, image: str, **spec) -> None:
    before = tx.services.require("s1")
    template = TaskSpec(ContainerSpec=ContainerSpec(Image=image))
    changed = replace(before.spec, TaskTemplate=template, **spec)
    version = before.spec_version + 1
    new = tx.services.update(replace(before, spec=changed, spec_version=version))
    record_revision(tx, before, new, "ann@host")


def create(tx: Transaction) -> None:
    record_revision(tx, None, tx.services.create(WEB), "ann@host")


def test_template_change_creates_a_revision_but_scaling_does_not() -> None:
    more = ServiceMode(Replicated=ReplicatedService(Replicas=5))

    state = state_after(create, state=NEW)
    state = state_after(lambda tx: update(tx, "busybox", Mode=more), state=state, index=2)
    state = state_after(lambda tx: update(tx, "web:2"), state=state, index=3)

    assert images(state) == ["busybox", "web:2"]


def test_service_without_history_records_its_previous_spec_first() -> None:
    state = state_after(lambda tx: tx.services.create(WEB), state=NEW)

    state = state_after(lambda tx: update(tx, "web:2"), state=state, index=2)

    assert images(state) == ["busybox", "web:2"]
    assert [revision.author for revision in revisions_of(View(state), "s1")] == ["", "ann@host"]


def test_last_ten_revisions_and_those_in_use_are_kept() -> None:
    state = state_after(create, lambda tx: tx.tasks.create(task("t1", WEB)), state=NEW)

    for number in range(2 * MAX_REVISIONS):
        state = state_after(
            lambda tx, n=number: update(tx, f"web:{n}"), state=state, index=number + 2
        )

    assert ["busybox", *(f"web:{n}" for n in range(MAX_REVISIONS, 2 * MAX_REVISIONS))] == images(
        state
    )


def test_no_revision_is_stored_before_the_schema_is_raised() -> None:
    assert images(state_after(create)) == []


def test_revisions_are_deleted_with_their_service() -> None:
    state = state_after(create, state=NEW)

    state = state_after(lambda tx: delete_revisions(tx, "s1"), state=state, index=2)

    assert images(state) == []
