"""Choose the revision that a rollback returns to, and describe the changes that it makes."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from msgspec.structs import replace

from manager.state.core.query import Rows
from manager.state.core.transaction import Transaction
from manager.state.objects.stack import StackRevision
from manager.state.queries.secret_names import get_original_name
from manager.state.queries.secret_versions import T, list_older_versions
from skep.api.types.stacks import FieldChange, StackChange, StackDefaults

ROLLBACK_SUMMARY: Final = "rollback to revision "
"""The start of a rollback's summary. The number follows, also in the revisions of release 0.3.0."""


def list_predecessors(deployed: Sequence[StackRevision]) -> list[StackRevision]:
    """Return the revisions before the newest one's release, oldest first.

    A rollback stands for the revision that it has restored, so a second rollback goes further
    back. With the defaults 0.3.0 it undoes the first, as scripts of that release expect.
    """
    if deployed[-1].defaults is StackDefaults.V0_3:
        return [*deployed[:-1]]
    number = deployed[-1].number
    for revision in reversed(deployed):
        restored = revision.summary.removeprefix(ROLLBACK_SUMMARY)
        if revision.number == number and restored.isdecimal():
            number = int(restored)
    return [revision for revision in deployed if revision.number < number]


def iter_removals(tx: Transaction, revision: StackRevision) -> Iterator[StackChange]:
    """Yield a change for each name that a deploy has added, and that its rollback removes."""
    for id_ in revision.created_ids:
        if (service := tx.services.get(id_)) and not service.is_removed:
            yield StackChange(Kind="service", Name=service.spec.Name, Action="remove")
        elif network := tx.networks.get(id_):
            yield StackChange(Kind="network", Name=network.spec.Name, Action="remove")
        elif (secret := tx.secrets.get(id_)) and _is_only_version(tx.secrets, secret):
            yield StackChange(Kind="secret", Name=secret.spec.Name, Action="remove")
        elif (config := tx.configs.get(id_)) and _is_only_version(tx.configs, config):
            yield StackChange(Kind="config", Name=config.spec.Name, Action="remove")


def _is_only_version(rows: Rows[T], version: T) -> bool:
    return not list_older_versions(rows, get_original_name(version))


def reword_contents(changes: Sequence[StackChange], defaults: StackDefaults) -> list[StackChange]:
    """Reword a rollback's changes, so that earlier content is not called "new content"."""

    def reword(field: FieldChange) -> FieldChange:
        is_content = (field.Old, field.New) == ("(old content)", "(new content)")
        words = ("(present content)", "(content of that revision)")
        return FieldChange(field.Path, *words) if is_content else field

    if defaults is StackDefaults.V0_3:  # scripts may read these words
        return [*changes]
    return [replace(change, Fields=[*map(reword, change.Fields)]) for change in changes]
