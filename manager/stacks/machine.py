"""The state machine of a deploy. Each state transition emits an event.

    DEPLOYING ◄──► PAUSED          a rollout is waiting for a user; the deadline is suspended
      │  └─ all ready ─► DEPLOYED
      └─ failure, deadline ─► ROLLING_BACK ─ all ready ─► ROLLED_BACK
                                   └─ failure, deadline ─► ROLLBACK_FAILED

    DEPLOYED ─ the release fails in its watch period (watch.py) ─► ROLLING_BACK

    any state in progress ─ another command replaces or removes a service ─► SUPERSEDED

While DEPLOYING or PAUSED, a deploy runs through its steps (steps/). Each step has a phase:

    IMAGES ─► BACKUPS ─► DATA ─ copied ─► DEPENDENCIES ─ ready ─► JOBS ─ complete ─► SERVICES
                                               ▲───── further jobs ─────┘

Empty steps are skipped. If a step fails, the remaining steps are discarded without being applied.

Once a service is ready it stays ready, so that a node failure during a long canary rollout does not
undo the deploy. Only the judge (../releases/) holds or fails it, for its own crashes or its ports.
A replication group also needs a primary at the end (progress/primaries.py).
The functions are pure: deploy.py performs a transition's side effects.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from manager.previews.core.progress import to_preview_event
from manager.reporting.object_events import ObjectEvent
from manager.stacks.core.service_progress import ServiceProgress
from manager.state.core.apply import StoreEvent
from manager.state.objects.stack import DeployStep, StackRevision, StackSnapshot
from skep.api.types.deploys.stacks import DeployState, ServiceState

_MAX_ERRORS: Final = 20
_NEEDS_USER: Final = frozenset({ServiceState.PAUSED, ServiceState.HALTED})
_IN_ROLLOUT: Final = _NEEDS_USER | {ServiceState.ROLLING_OUT}


def advance(
    revision: StackRevision, services: Sequence[ServiceProgress], now_ns: int
) -> tuple[StackRevision, int]:
    """Return the revision in its next state, and the time at which to evaluate it again.

    A time of 0 means that it need not be evaluated again until the store changes.
    """
    if superseded := _find(services, ServiceState.SUPERSEDED):
        return _enter(revision, DeployState.SUPERSEDED, now_ns, _describe(superseded)), 0
    unready = [service for service in services if service.state is not ServiceState.READY]
    ready_ids = [s.id for s in services if s.state is ServiceState.READY or s.was_ready]
    if revision.next_steps and _has_step_ended(revision, unready):
        revision = replace(revision.advance_to_next_step(), ready_ids=ready_ids)
        return _enter(revision, DeployState.DEPLOYING, now_ns, ""), 0
    if not unready:
        is_rollback = revision.state is DeployState.ROLLING_BACK
        state = DeployState.ROLLED_BACK if is_rollback else DeployState.DEPLOYED
        return _enter(revision, state, now_ns, revision.reason if is_rollback else ""), 0
    if failed := _find(unready, ServiceState.FAILED):
        return fail(revision, _describe(failed), now_ns, unready), 0
    if ready_ids != revision.ready_ids:
        return replace(revision, ready_ids=ready_ids, progress_ns=now_ns), 0
    revision, due_ns = _wait(revision, unready, now_ns)
    wake_times_ns = (s.wake_ns for s in services if s.state is ServiceState.READY)
    return revision, min(filter(None, (due_ns, *wake_times_ns)), default=0)


def fail(
    revision: StackRevision, reason: str, now_ns: int, services: Sequence[ServiceProgress] = ()
) -> StackRevision:
    """Return the revision after its deploy, or its rollback, has failed."""
    errors = [*revision.errors, *(error for service in services for error in service.errors)]
    revision = replace(revision, errors=[*dict.fromkeys(errors)][:_MAX_ERRORS], ready_ids=[])
    revision = without_next_steps(revision)
    if revision.state is DeployState.ROLLING_BACK:
        reason = f"{revision.reason}; then the rollback failed: {reason}"
        return _enter(revision, DeployState.ROLLBACK_FAILED, now_ns, reason)
    return _enter(revision, DeployState.ROLLING_BACK, now_ns, reason)


def without_next_steps(revision: StackRevision) -> StackRevision:
    """Return the revision without pending writes and pulls. Only the current phase is kept."""
    step = revision.step and DeployStep(revision.step.phase, [])
    return replace(revision, step=step, next_steps=[])


def to_stack_event(event: StoreEvent) -> ObjectEvent | None:
    """Return an event for a new state of a revision or of its watch period; else None."""
    revision: StackRevision = event.object
    if preview_event := to_preview_event(event):
        return preview_event
    # Emit no event for a revision created in a final state: it only records out-of-band changes.
    is_unchanged = (
        revision.state.is_final if event.old is None else event.old.state is revision.state
    )
    action, reason = revision.state.value, revision.reason
    if is_unchanged:
        was_watched = event.old is not None and event.old.is_watched
        if revision.watch is None or revision.is_watched or not was_watched:
            return None
        action, reason = f"watch_{revision.watch.state}", revision.watch.reason
    attributes = {
        "name": revision.stack,
        "revision": str(revision.number),
        "author": revision.author,
        "reason": reason,
    }
    non_empty = {key: value for key, value in attributes.items() if value}
    return ObjectEvent("stack", action, revision.stack, non_empty)


def _has_step_ended(revision: StackRevision, unready: Sequence[ServiceProgress]) -> bool:
    step = revision.step
    if _find(unready, ServiceState.FAILED, ServiceState.STOPPING):
        return False
    if any(service.waits_for_data for service in unready):
        return False
    states = {service.state for service in unready if step and service.name in step.services}
    # In the pull step, WAITING counts as done: the image is pulled, and the update comes later.
    return states <= ({ServiceState.WAITING} if revision.pulls else set())


def _wait(
    revision: StackRevision, unready: Sequence[ServiceProgress], now_ns: int
) -> tuple[StackRevision, int]:
    states = {service.state for service in unready}
    if any(service.waits_for_data for service in unready):
        return revision, 0  # it may take hours, and has its own time-outs
    # A service that was created ahead of its step may crash until a later step is applied.
    later = {n for step in revision.next_steps if step.writes for n in step.services}
    crashing = _find([s for s in unready if s.name not in later], ServiceState.CRASHING)
    # A service may crash only because one of its dependencies is still starting.
    if crashing and ServiceState.STARTING not in states:
        return fail(revision, _describe(crashing), now_ns, unready), 0
    if revision.state is not DeployState.ROLLING_BACK:
        paused = _find(unready, *_NEEDS_USER)
        is_paused = states <= _NEEDS_USER | {ServiceState.WAITING}
        state, reason = DeployState.DEPLOYING, ""
        if paused and is_paused:
            state, reason = DeployState.PAUSED, _describe(paused)
        if (state, reason) != (revision.state, revision.reason):
            return _enter(revision, state, now_ns, reason), 0
    wake_times_ns = [service.wake_ns for service in unready if service.wake_ns]
    if late := _find_service_to_blame(unready):
        progress_ns = max(revision.progress_ns, *(service.progress_ns for service in unready))
        due_ns = progress_ns + revision.deadline_ns
        if now_ns >= due_ns:
            reason = f"no progress for {revision.deadline_ns / 1e9:g} s: {_describe(late)}"
            return fail(revision, reason, now_ns, unready), 0
        wake_times_ns.append(due_ns)
    return revision, min(wake_times_ns, default=0)


def _find_service_to_blame(unready: Sequence[ServiceProgress]) -> ServiceProgress | None:
    """Return the service to blame at the deadline; None while only rollouts are active."""
    active = _find(unready, ServiceState.CRASHING, ServiceState.STARTING, ServiceState.STOPPING)
    if active is not None or _find(unready, *_IN_ROLLOUT):
        return active
    return unready[0]


def _find(services: Sequence[ServiceProgress], *states: ServiceState) -> ServiceProgress | None:
    return next((service for service in services if service.state in states), None)


def _describe(service: ServiceProgress) -> str:
    return f"service {service.name}: {service.message or service.state}"


def _enter(revision: StackRevision, state: DeployState, now_ns: int, reason: str) -> StackRevision:
    return replace(revision, state=state, reason=reason, progress_ns=now_ns)


def without_deploy_state(revision: StackRevision) -> StackRevision:
    """Return an ended revision with only the fields that its history and its watch period need."""
    is_deployed = revision.state is DeployState.DEPLOYED
    revision = replace(
        without_next_steps(revision),
        snapshot=revision.snapshot if is_deployed else StackSnapshot(),
        watched=[],
        ready_ids=[],
        pruned_ids=[],
        changed_databases=[],
        keeps_credentials=None,
    )
    if revision.is_watched:  # its rollback needs the rest
        return revision
    return replace(
        revision,
        baseline=StackSnapshot(),
        created_ids=[],
        inherited_names=[],
        entitlements=None,
        known_failures={},
    )
