"""Recognize a deploy from a checkout that is older than the running release."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from skep.api.types.hazards import Hazard, HazardKind
from skep.api.types.stacks import DIRTY_SUFFIX, CommitOrder, StackDeployRequest

_SHORT_LENGTH: Final = 12


def find_checkout_hazard(commits: Sequence[str], request: StackDeployRequest) -> Hazard | None:
    """Return a hazard if a request lacks the deployed commit. An older commit blocks the deploy.

    commits:  those of the deployed revisions, oldest first. Their order decides if Git could not
              compare, as in a clone that has not fetched the deployed commit.
    """
    commit = (request.Commit or request.CheckoutCommit).removesuffix(DIRTY_SUFFIX)
    if not commit or not commits or commit == commits[-1]:
        return None
    deployed = commits[-1]
    order = request.CommitOrders.get(deployed)
    is_earlier = commit in commits[: commits.index(deployed)]
    is_older = order == CommitOrder.BEHIND or (is_earlier and order != CommitOrder.AHEAD)
    if not is_older and order != CommitOrder.DIVERGED:
        return None
    hazard = Hazard(
        Kind=HazardKind.FILE.value,
        Object=f"stack {request.Spec.Name}",
        Message=f"the checkout's commit {commit[:_SHORT_LENGTH]} "
        f"{'is older than' if is_older else 'does not include'} the deployed commit "
        f"{deployed[:_SHORT_LENGTH]}, whose changes this deploy would revert",
        Remedy="update the checkout. To return to an earlier release, use `skep stack rollback "
        f"{request.Spec.Name}`, which runs no old migration",
    )
    # A promotion often runs unattended, and would take back a hotfix that was never merged.
    return hazard.as_blocking(commit, deployed) if is_older or request.PromotedFrom else hazard
