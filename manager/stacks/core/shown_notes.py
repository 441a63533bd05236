"""Remember which notes of its plan a deploy has shown, so that no client prints them again."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Sequence
from typing import Final

from msgspec.structs import replace

from manager.state.core.additions import FIELDS
from manager.state.core.transaction import Transaction
from manager.state.objects.stack import StackRevision
from manager.state.queries.stacks import find_latest, list_revisions
from skep.api.types.plan_notes import PlanNote
from skep.api.types.stacks import DeployState

_MAX_STORED_NOTES: Final = 2000
_DIGEST_LENGTH: Final = 10
_UNFAILED_STATES: Final = (DeployState.DEPLOYING, DeployState.PAUSED, DeployState.DEPLOYED)


def list_shown_digests(tx: Transaction, stack: str) -> list[str]:
    """Return the digests of the shown notes. A failed deploy's may explain it, so they repeat."""
    revisions = reversed(list_revisions(tx, stack))
    return next((r.shown_notes for r in revisions if r.state in _UNFAILED_STATES), [])


def mark_new_notes(
    tx: Transaction, stack: str, notes: Iterable[PlanNote], *, has_changes: bool
) -> list[PlanNote]:
    """Return each note once, with IsNew. Beside older managers, each change repeats all notes."""
    shown = set(list_shown_digests(tx, stack))
    by_digest = {_compute_digest(note): note for note in notes}
    return [
        replace(note, IsNew=digest not in shown if _can_store(tx) else has_changes)
        for digest, note in by_digest.items()
    ]


def record_shown_notes(tx: Transaction, stack: str, notes: Sequence[PlanNote]) -> None:
    """Store the notes' digests in the newest revision, even if the deploy has changed nothing."""
    latest = find_latest(tx, stack)
    digests = sorted(map(_compute_digest, notes[:_MAX_STORED_NOTES]))
    if latest is not None and latest.shown_notes != digests and _can_store(tx):
        tx.stack_revisions.update(replace(latest, shown_notes=digests))


def _can_store(tx: Transaction) -> bool:
    return tx.schema >= FIELDS[StackRevision]["shown_notes"]


def _compute_digest(note: PlanNote) -> str:
    identity = f"{note.Kind}\0{note.Object}\0{note.Message}"
    return hashlib.sha256(identity.encode()).hexdigest()[:_DIGEST_LENGTH]
