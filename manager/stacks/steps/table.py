"""The table of a deploy's kinds of work, and the functions that run all its rows."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from manager.orchestrator.claims.core.consumers import State
from manager.stacks.core.service_progress import ServiceProgress
from manager.stacks.progress.primaries import require_primaries
from manager.stacks.progress.progress import assess_services
from manager.stacks.steps import backups, cleaning, data, images, services, upgrades
from manager.state.core.transaction import Transaction
from manager.state.objects.stack import StackRevision
from skep.api.types.deploys.stacks import DeployState, FailedTask

STEP_KINDS: Final = (
    services.STEP,  # first: the others show their progress in its services, or run its jobs
    images.STEP,
    backups.STEP,
    upgrades.STEP,
    data.STEP,
    cleaning.STEP,
)


def begin_step(tx: Transaction, before: StackRevision, revision: StackRevision) -> StackRevision:
    """End the step of `before`, and begin that of `revision`. The returned revision may fail."""
    for kind in STEP_KINDS:
        kind.end(tx, before, revision)
    for kind in STEP_KINDS:
        if revision.state is DeployState.DEPLOYING:
            revision = kind.begin(tx, revision)
    return revision


def assess_deploy(state: State, revision: StackRevision, now_ns: int) -> list[ServiceProgress]:
    """Return the progress of each service that a deploy, or its rollback, waits for."""
    progress = assess_services(state, revision, now_ns)
    for kind in STEP_KINDS:
        assess = kind.assess_rollback if revision.state is DeployState.ROLLING_BACK else kind.assess
        progress = assess(state, revision, progress, now_ns)
    return require_primaries(state, revision, progress)


def cancel_step(tx: Transaction, revision: StackRevision) -> None:
    """Stop the work of a deploy that gives up."""
    for kind in STEP_KINDS:
        kind.cancel(tx, revision)


def find_work(state: State, stack: str) -> Callable[[Transaction, str], None] | None:
    """Return a change that the stack's steps need before they are assessed, if there is one."""
    return next((kind.do_work for kind in STEP_KINDS if kind.has_work(state, stack)), None)


def list_step_failures(state: State, revision: StackRevision) -> list[FailedTask]:
    """Return the output that explains a failed step."""
    return [task for kind in STEP_KINDS for task in kind.list_failures(state, revision)]
