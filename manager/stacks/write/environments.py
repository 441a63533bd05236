"""Give a stack the environment of its deploy."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from manager.previews.core.admission import check_environment
from manager.previews.core.countdown import renew_preview
from manager.previews.core.earlier_data import list_adoption_errors
from manager.stacks.core.changeset import Changeset
from manager.stacks.core.remarks import Remark
from manager.state.core.transaction import Transaction
from manager.state.objects.preview import Preview
from manager.state.queries.stacks import find_latest
from manager.trust.core.checks import get_image
from skep.api.ids import new_object_id
from skep.api.labels.table.services import BUILT_FROM
from skep.api.references import InvalidReference, parse_normalized
from skep.api.types.deploys.environments import StackEnvironment
from skep.api.types.deploys.stacks import StackDeployRequest

_MAX_REPOSITORIES: Final = 200


def enter_environment(changeset: Changeset, request: StackDeployRequest) -> Preview | None:
    """Admit a deploy's environment before any write, and return the stack's preview, if it is one.

    Errors:  as `check_environment`.
    """
    tx, environment = changeset.tx, request.Environment
    check_environment(tx, changeset.stack, environment)
    latest = find_latest(tx, changeset.stack)
    preview = None if latest is None else latest.preview
    if environment is None or not environment.is_preview:
        return preview
    changeset.remarks.extend(Remark.error("", e) for e in list_adoption_errors(tx, request.Spec))
    preview = preview or Preview(id=new_object_id(), started_ns=tx.now_ns)
    repositories = dict.fromkeys([*_iter_built_repositories(request), *preview.repositories])
    return replace(preview, repositories=(*repositories,)[:_MAX_REPOSITORIES])


def _iter_built_repositories(request: StackDeployRequest) -> Iterator[str]:
    for spec in request.Spec.Services:
        if BUILT_FROM.is_set(spec.Labels):
            with suppress(InvalidReference):  # the service's own check reports it
                yield parse_normalized(get_image(spec)).name


def record_environment(tx: Transaction, stack: str, environment: StackEnvironment | None) -> None:
    """Store the environment and renew a preview, even if the deploy has made no revision."""
    if (latest := find_latest(tx, stack)) and latest.environment != environment:
        tx.stack_revisions.update(replace(latest, environment=environment))
    renew_preview(tx, stack)
