"""The reasons for which a deploy or a rollback does not start."""

from __future__ import annotations

from collections.abc import Sequence

from manager.previews.core.admission import check_not_ending
from manager.stacks.core.hotfix import find_in_progress, list_running_jobs
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.rollout import RolloutState
from manager.state.objects.stack import StackRevision
from skep.api.errors import Conflict, InvalidArgument
from skep.api.labels.table.rollouts import ROLLOUT_BAKE


class StackRefused(InvalidArgument):
    """The stack is invalid, and nothing was changed. The message has one line per error."""

    def __init__(self, stack: str, errors: Sequence[str]) -> None:
        super().__init__("\n  ".join([f"stack {stack} was not changed:", *errors]))


class DeployInProgress(Conflict):
    """A stack has only one deploy at a time."""

    def __init__(self, revision: StackRevision, baking_names: Sequence[str] = ()) -> None:
        stack, state = revision.stack, revision.state.replace("_", " ")
        bakes = "".join(
            f". {name} only keeps its old tasks for {ROLLOUT_BAKE.name}: "
            f"`skep rollout complete {name}` ends that now"
            for name in baking_names
        )
        super().__init__(
            f"revision {revision.number} of stack {stack} is still {state}: wait for it with "
            f"`skep stack status --watch {stack}`, or end it with `skep stack rollback {stack}`. "
            "A deploy with --queue waits for it, and one with --replace takes its place; add "
            f"--skip-canary for a hotfix{bakes}"
        )


class JobInProgress(Conflict):
    """A deploy cannot be replaced in the middle of a job, such as a migration."""

    def __init__(self, revision: StackRevision, jobs: Sequence[str]) -> None:
        super().__init__(
            f"revision {revision.number} of stack {revision.stack} is still running the job "
            f"{jobs[0]}: try again after its end, or stop it with `skep stack rollback "
            f"{revision.stack}`"
        )


class HazardsNotAccepted(InvalidArgument):
    """A request has blocking hazards that it does not accept, and nothing was changed."""


def check_idle(tx: View | Transaction, stack: str, *, may_replace: bool = False) -> None:
    """Check that a deploy may start. Errors: DeployInProgress, JobInProgress, Conflict."""
    check_not_ending(tx, stack)
    running = find_in_progress(tx, stack)
    if running is not None and not may_replace:
        baking_names = [
            watched.name
            for watched in running.watched
            if (rollout := tx.rollouts.get(watched.id)) and rollout.state is RolloutState.BAKING
        ]
        raise DeployInProgress(running, baking_names)
    if running is not None and (jobs := list_running_jobs(tx, running)):
        raise JobInProgress(running, jobs)
