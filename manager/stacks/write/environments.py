"""Give a stack the environment of its deploy."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from manager.previews.core.admission import check_environment
from manager.previews.core.countdown import renew_preview
from manager.previews.core.earlier_data import list_adoption_errors
from manager.stacks.write.changeset import Changeset
from manager.state.objects.preview import Preview
from manager.state.queries.stacks import find_latest
from manager.trust.core.checks import get_image
from skep.api.ids import new_object_id
from skep.api.labels.table.services import BUILT_FROM
from skep.api.references import InvalidReference, parse_normalized
from skep.api.types.stacks import StackDeployRequest

_MAX_REPOSITORIES: Final = 200


def enter_environment(changeset: Changeset, request: StackDeployRequest) -> None:
    """Admit a deploy's environment, before any write. Errors: as `check_environment`."""
    tx, environment = changeset.tx, request.Environment
    check_environment(tx, changeset.stack, environment)
    changeset.environment = environment
    if environment is not None and environment.is_preview:
        changeset.errors += list_adoption_errors(tx, request.Spec)
        preview = changeset.preview or Preview(id=new_object_id(), started_ns=tx.now_ns)
        repositories = dict.fromkeys([*_iter_built_repositories(request), *preview.repositories])
        changeset.preview = replace(preview, repositories=(*repositories,)[:_MAX_REPOSITORIES])


def _iter_built_repositories(request: StackDeployRequest) -> Iterator[str]:
    for spec in request.Spec.Services:
        if BUILT_FROM.is_set(spec.Labels):
            with suppress(InvalidReference):  # the service's own check reports it
                yield parse_normalized(get_image(spec)).name


def record_environment(changeset: Changeset) -> None:
    """Store the environment and renew a preview, even if the deploy has made no revision."""
    tx = changeset.tx
    if (latest := find_latest(tx, changeset.stack)) and latest.environment != changeset.environment:
        tx.stack_revisions.update(replace(latest, environment=changeset.environment))
    renew_preview(tx, changeset.stack)
