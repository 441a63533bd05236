"""Remember which notes of its plan a deploy has shown, so that no client prints them again."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Sequence
from typing import Final

from msgspec.structs import replace

from manager.stacks.rules import read_rules
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.queries.stacks import find_latest, list_revisions
from skep.api.types.deploys.plan_notes import PlanNote
from skep.api.types.deploys.stacks import DeployState

_MAX_STORED_NOTES: Final = 2000
_DIGEST_LENGTH: Final = 10
_UNFAILED_STATES: Final = (DeployState.DEPLOYING, DeployState.PAUSED, DeployState.DEPLOYED)


def list_shown_digests(tx: View | Transaction, stack: str) -> list[str]:
    """Return the digests of the shown notes. A failed deploy's may explain it, so they repeat."""
    revisions = reversed(list_revisions(tx, stack))
    return next((r.shown_notes for r in revisions if r.state in _UNFAILED_STATES), [])


def mark_new_notes(
    tx: View | Transaction, stack: str, notes: Iterable[PlanNote], *, has_changes: bool
) -> list[PlanNote]:
    """Return each note once, with IsNew. Beside older managers, each change repeats all notes."""
    shown = set(list_shown_digests(tx, stack))
    can_store = read_rules(tx, stack).stores_shown_notes
    by_digest = {_compute_digest(note): note for note in notes}
    return [
        replace(note, IsNew=digest not in shown if can_store else has_changes)
        for digest, note in by_digest.items()
    ]


def record_shown_notes(tx: Transaction, stack: str, notes: Sequence[PlanNote]) -> None:
    """Store the notes' digests in the newest revision, even if the deploy has changed nothing."""
    latest = find_latest(tx, stack)
    digests = sorted(map(_compute_digest, notes[:_MAX_STORED_NOTES]))
    if latest and latest.shown_notes != digests and read_rules(tx, stack).stores_shown_notes:
        tx.stack_revisions.update(replace(latest, shown_notes=digests))


def _compute_digest(note: PlanNote) -> str:
    identity = f"{note.Kind}\0{note.Object}\0{note.Message}"
    return hashlib.sha256(identity.encode()).hexdigest()[:_DIGEST_LENGTH]
