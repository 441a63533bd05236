"""Recognize a deploy from a checkout that is older than the running release."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from manager.stacks.checks.comparison import Comparison
from manager.stacks.core.history import list_deployed_commits
from manager.stacks.core.remarks import Remark
from skep.api.types.hazards import HazardKind
from skep.api.types.stacks import DIRTY_SUFFIX, CommitOrder

_SHORT_LENGTH: Final = 12


def check_commit(comparison: Comparison) -> Iterator[Remark]:
    """Yield a hazard if a request lacks the deployed commit. An older commit blocks the deploy.

    The order of the deployed commits decides if Git could not compare, as in a clone that has not
    fetched the deployed commit.
    """
    request, commits = comparison.request, list_deployed_commits(comparison.tx, comparison.stack)
    commit = (request.Commit or request.CheckoutCommit).removesuffix(DIRTY_SUFFIX)
    if not commit or not commits or commit == commits[-1]:
        return
    deployed = commits[-1]
    order = request.CommitOrders.get(deployed)
    is_earlier = commit in commits[: commits.index(deployed)]
    is_older = order == CommitOrder.BEHIND or (is_earlier and order != CommitOrder.AHEAD)
    if not is_older and order != CommitOrder.DIVERGED:
        return
    hazard = Remark.hazard(
        HazardKind.FILE,
        f"stack {request.Spec.Name}",
        f"the checkout's commit {commit[:_SHORT_LENGTH]} "
        f"{'is older than' if is_older else 'does not include'} the deployed commit "
        f"{deployed[:_SHORT_LENGTH]}, whose changes this deploy would revert",
        "update the checkout. To return to an earlier release, use `skep stack rollback "
        f"{request.Spec.Name}`, which runs no old migration",
    )
    # A promotion often runs unattended, and would take back a hotfix that was never merged.
    yield hazard.as_blocking(commit, deployed) if is_older or request.PromotedFrom else hazard
