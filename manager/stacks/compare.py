"""Show the differences between two revisions of a stack, in the form of a plan's changes."""

from __future__ import annotations

from manager.routing.env import ClusterEnv
from manager.services.core.revision_diff import diff_revisions
from manager.stacks.status import require_revisions
from skep.api.types.revisions import RevisionDiff


def compare_stack_revisions(env: ClusterEnv, stack: str, old: int, new: int) -> RevisionDiff:
    """Compare two revisions of a stack. A failed deploy keeps no specs. Errors: NotFound."""
    revisions = {
        revision.number: {name: saved.spec for name, saved in revision.snapshot.services.items()}
        for revision in require_revisions(env.store.view(), stack)
        if revision.snapshot.services
    }
    return diff_revisions(f"stack {stack}", revisions, old, new)
