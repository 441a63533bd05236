"""The smoke test of a rollout: a job that must complete before the canary tasks get traffic."""

from __future__ import annotations

from msgspec.structs import replace

from manager.orchestrator.core.dependencies import find_service, meets_condition
from manager.orchestrator.core.failures import died_with_node, find_failed_tasks
from manager.rollouts.core.machine import Verdict, needs_smoke_test
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.rollout import Rollout, RolloutState, SmokeTest
from manager.state.objects.service import JobRun, Service
from manager.state.objects.task import Task
from manager.state.queries.scopes import is_outside_scope
from manager.state.queries.stacks import has_stack_default
from skep.api.behavior_changes.v0_5 import SMOKE_RUNS
from skep.api.errors import Conflict
from skep.api.labels.table.services import Condition


class SmokeTestIncomplete(Conflict):
    """The smoke test has not completed, so the canary tasks must not get traffic yet."""

    def __init__(self, name: str, *, is_running: bool) -> None:
        advice = "wait for it" if is_running else "`skep rollout resume` runs it"
        super().__init__(f"cannot promote before the smoke test {name} has completed: {advice}")


def check_smoke_test_passed(tx: Transaction, rollout: Rollout) -> None:
    """Reject promotion until the smoke test has passed. Errors: SmokeTestIncomplete."""
    if rollout.analysis is None or not needs_smoke_test(rollout):
        return
    name = rollout.analysis.smoke
    verdict = evaluate_smoke_test(tx, rollout, name)
    if verdict != Verdict():
        is_started = has_smoke_test_started(rollout) or rollout.state is RolloutState.HOLDING
        raise SmokeTestIncomplete(name, is_running=verdict is None and is_started)


def start_smoke_test(tx: Transaction, rollout: Rollout, name: str) -> None:
    """Start the job for this attempt of the rollout."""
    current, service = tx.rollouts.get(rollout.id), _find_job(tx, rollout, name)
    if current is None or current.meta != rollout.meta or service is None or service.job is None:
        return  # the rollout or the job has changed, and will be evaluated again
    iteration = service.job.iteration + 1
    tx.services.update(replace(service, job=JobRun(iteration=iteration, started_ns=tx.now_ns)))
    tx.rollouts.update(replace(rollout, smoke=SmokeTest(iteration, rollout.attempt_started_ns)))


def stop_smoke_test(tx: Transaction, rollout: Rollout) -> None:
    """End an unfinished run together with its rollout, or its retries would fail forever."""
    if rollout.analysis is None or rollout.smoke is None:
        return
    service, iteration = _find_job(tx, rollout, rollout.analysis.smoke), rollout.smoke.iteration
    if service is None or service.job is None or service.job.iteration != iteration:
        return
    is_complete = meets_condition(tx, service, Condition.COMPLETE)
    if not is_complete and has_stack_default(tx, service.spec, SMOKE_RUNS):
        skipped = JobRun(iteration=iteration + 1, started_ns=tx.now_ns, is_waiting=True)
        tx.services.update(replace(service, job=skipped))


def has_smoke_test_started(rollout: Rollout) -> bool:
    """Return whether the smoke test was started in the current attempt of the rollout.

    Resuming or promoting a rollout begins a new attempt.
    """
    return (
        rollout.smoke is not None and rollout.smoke.attempt_started_ns == rollout.attempt_started_ns
    )


def evaluate_smoke_test(view: View | Transaction, rollout: Rollout, name: str) -> Verdict | None:
    """Return the verdict of the job; None while it runs."""
    service = _find_job(view, rollout, name)
    if service is None or service.job is None:
        return _inconclusive(f"there is no job {name}")
    if not has_smoke_test_started(rollout):
        return None
    assert rollout.smoke is not None
    if service.job.iteration != rollout.smoke.iteration:
        return _inconclusive(f"somebody else started {name} again")
    return _evaluate_job_run(view, service, rollout.smoke.iteration)


def find_failed_smoke_task(view: View, service_id: str, since_ns: int) -> Task | None:
    """Return a task that has failed the smoke test of a service's rollout since a given time."""
    rollout = view.rollouts.get(service_id)
    if rollout is None or rollout.analysis is None or rollout.smoke is None:
        return None
    job = _find_job(view, rollout, rollout.analysis.smoke)
    if job is None or rollout.smoke.attempt_started_ns < since_ns:
        return None
    tasks = [t for t in view.tasks.by(service=job.id) if t.job_iteration == rollout.smoke.iteration]
    return next(iter(find_failed_tasks(tasks)), None)


def _evaluate_job_run(view: View | Transaction, service: Service, iteration: int) -> Verdict | None:
    tasks = [task for task in view.tasks.by(service=service.id) if task.job_iteration == iteration]
    failed_task = next(iter(find_failed_tasks(tasks)), None)
    if failed_task is not None:
        reason = failed_task.status.Err or failed_task.status.Message
        return Verdict(failure=f"smoke test {failed_task.name} failed: {reason}")
    if meets_condition(view, service, Condition.COMPLETE):
        return Verdict()
    if any(map(died_with_node, tasks)):
        return _inconclusive(f"the restart of a node interrupted {service.spec.Name}")
    return None


def _inconclusive(reason: str) -> Verdict:
    return Verdict(inconclusive=f"smoke test: {reason}", is_smoke_test_inconclusive=True)


def _find_job(view: View | Transaction, rollout: Rollout, name: str) -> Service | None:
    """Return the smoke test's job; None if the name now refers to a job in another scope."""
    service = view.services.require(rollout.id)
    job = find_service(view, service.spec, name)
    return None if job is None or is_outside_scope(view, service, job) else job
