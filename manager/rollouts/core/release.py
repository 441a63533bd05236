"""Tie a rollout to the rest of its release: the other services that a stack's deploy changes.

A rollout only waits for them here. The stack's deploy fails for them, and aborts the rollout.
"""

from __future__ import annotations

from manager.releases.judge import Ruling
from manager.releases.policies import BESIDE_CANARY
from manager.rollouts.core.evidence import judge_service
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.rollout import Rollout
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision
from manager.state.queries.rollouts import (
    WAITING_FOR_RELEASE,
    active_rollout,
    is_kept_for_inspection,
)
from manager.state.queries.stacks import find_latest
from skep.api.errors import Conflict
from skep.api.labels.tasks import has_same_tasks
from skep.api.types.deploys.stacks import NAMESPACE_LABEL, DeployState


class ReleaseFailing(Conflict):
    """Another service of the release is failing, so the rollout must not advance."""

    def __init__(self, command: str, blocker: str, stack: str) -> None:
        super().__init__(
            f"cannot {command} the rollout, which {WAITING_FOR_RELEASE} {blocker}. Try again once "
            f"that service has recovered, or end the deploy with `skep stack rollback {stack}`"
        )


def find_blocker(view: View | Transaction, rollout: Rollout, now_ns: int) -> str:
    """Describe a failing service of the rollout's release; return "" if the rollout may advance."""
    revision = _find_deploy(view, rollout)
    if revision is None:
        return ""
    for service in filter(None, (view.services.get(w.id) for w in revision.watched)):
        name = service.spec.Name
        if other := active_rollout(view, service.id):
            if other.id != rollout.id and is_kept_for_inspection(other):
                return f"service {name}: its rollout has failed"
        elif has_new_tasks(revision, service):
            judgment = judge_service(view, revision, service, BESIDE_CANARY, now_ns)
            if judgment.ruling is not Ruling.PASS:
                return f"service {name}: {judgment.message}"
    return ""


def check_release(tx: Transaction, rollout: Rollout, command: str) -> None:
    """Reject a promotion past a failing service of the release. Errors: ReleaseFailing."""
    if blocker := find_blocker(tx, rollout, tx.now_ns):
        stack = tx.services.require(rollout.id).spec.Labels[NAMESPACE_LABEL]
        raise ReleaseFailing(command, blocker, stack)


def has_new_tasks(revision: StackRevision, service: Service) -> bool:
    """Return whether a deploy has created a service, or replaced its tasks. Jobs are left out."""
    name = service.spec.Name
    before, after = revision.baseline.services.get(name), revision.snapshot.services.get(name)
    if service.job is not None or service.is_removed or after is None:
        return False
    if before is None:
        return service.id in revision.created_ids
    return not has_same_tasks(before.spec, after.spec)


def _find_deploy(view: View | Transaction, rollout: Rollout) -> StackRevision | None:
    """Return the deploy that has started a rollout, if it judges its services together."""
    stack = view.services.require(rollout.id).spec.Labels.get(NAMESPACE_LABEL)
    revision = find_latest(view, stack) if stack else None
    if revision is None or revision.state not in (DeployState.DEPLOYING, DeployState.PAUSED):
        return None
    is_member = any(watched.id == rollout.id for watched in revision.watched)
    return revision if is_member and revision.judges_release else None
