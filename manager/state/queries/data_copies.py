"""Look up the data copies that are not ready, and the deploy that fills or cleans them."""

from __future__ import annotations

from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.claim import Claim
from manager.state.objects.meta import derive_id
from manager.state.objects.stack import DeployCleaning, DeployCopy, StackRevision
from manager.state.queries.stacks import find_latest


def list_unready_claims(state: View | Transaction, stack: str) -> list[Claim]:
    """Return a stack's claims whose copies are unfilled or uncleaned."""
    return [c for c in state.unfiltered.claims.by(copy="unready") if c.owner == stack]


def map_awaited_copies(state: View | Transaction, stack: str) -> dict[str, DeployCopy]:
    """Return the copies of a deploy's current step, by the ids of their operations."""
    revision = find_latest(state, stack)
    if revision is None or revision.step is None:
        return {}
    prefix = f"{revision.id}/{revision.meta.created_ns}/copy"
    return {derive_id(f"{prefix}/{index}"): copy for index, copy in enumerate(revision.step.copies)}


def find_cleaning(revision: StackRevision | None) -> DeployCleaning | None:
    """Return the cleaning that a deploy has yet to complete."""
    steps = filter(None, (revision.step, *revision.next_steps)) if revision else ()
    return next((step.cleaning for step in steps if step.cleaning), None)
