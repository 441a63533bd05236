"""Compare the projects from which deploys come."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from manager.state.core.transaction import Transaction
from manager.state.queries.stacks import find_latest
from skep.api.types.deploys.stacks import ProjectOrigin

_MAX_ENTRIES: Final = 16


def find_origin(tx: Transaction, stack: str) -> ProjectOrigin | None:
    """Return the origin of a stack's earlier deploys, if their clients have sent it."""
    latest = find_latest(tx, stack)
    return latest.project.Origin if latest and latest.project else None


def is_same_repository(first: ProjectOrigin, second: ProjectOrigin) -> bool | None:
    """Return whether two checkouts share a first commit or a remote; None if Git cannot tell."""
    pairs = ((first.Commits, second.Commits), (first.Remotes, second.Remotes))
    matches = [not {*own}.isdisjoint(other) for own, other in pairs if own and other]
    return any(matches) if matches else None


def is_same_folder(first: ProjectOrigin, second: ProjectOrigin) -> bool:
    """Return whether two projects lie in one folder, of a machine or of one known repository."""
    common = {*first.Folders}.intersection(second.Folders)
    return any(is_same_repository(first, second) or path.startswith("/") for path in common)


def merge_origins(stored: ProjectOrigin | None, new: ProjectOrigin) -> ProjectOrigin:
    """Return the origin to store. Another repository replaces it, and another checkout adds to it.

    So a shallow clone, which does not know the first commit, does not make the stack forget it.
    """
    if stored is None or is_same_repository(stored, new) is False:
        return new
    return replace(
        new,
        Commits=_join(new.Commits, stored.Commits),
        Remotes=_join(new.Remotes, stored.Remotes),
        Folders=_join(new.Folders, stored.Folders),
    )


def _join(newer: tuple[str, ...], older: tuple[str, ...]) -> tuple[str, ...]:
    return (*dict.fromkeys(newer + older),)[:_MAX_ENTRIES]
