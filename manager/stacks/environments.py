"""Give a stack the environment of its deploy."""

from __future__ import annotations

from msgspec.structs import replace

from manager.previews.core.admission import check_environment
from manager.previews.core.countdown import renew_preview
from manager.stacks.changeset import Changeset
from manager.state.objects.preview import Preview
from manager.state.queries.stacks import find_latest
from skep.api.ids import new_object_id
from skep.api.types.stacks import StackDeployRequest


def enter_environment(changeset: Changeset, request: StackDeployRequest) -> None:
    """Admit a deploy's environment, before any write. Errors: as `check_environment`."""
    tx, environment = changeset.tx, request.Environment
    check_environment(tx, changeset.stack, environment)
    changeset.environment = environment
    if environment is not None and environment.is_preview and changeset.preview is None:
        changeset.preview = Preview(id=new_object_id(), started_ns=tx.now_ns)


def record_environment(changeset: Changeset) -> None:
    """Store the environment and renew a preview, even if the deploy has made no revision."""
    tx = changeset.tx
    if (latest := find_latest(tx, changeset.stack)) and latest.environment != changeset.environment:
        tx.stack_revisions.update(replace(latest, environment=changeset.environment))
    renew_preview(tx, changeset.stack)
