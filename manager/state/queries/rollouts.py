"""Read a stored rollout: its stable revision, its number of canary tasks, and its state as text.

The reasons why a rollout waits are stored in `Rollout.reason`, and shown to users.
A *gate* is a step that waits for manual promotion; the *share* is the canary weight in percent.
"""

from __future__ import annotations

from collections.abc import Iterator
from math import ceil
from typing import Final

from msgspec.structs import replace

from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.rollout import FULL_SHARE, Rollout, RolloutState
from manager.state.objects.service import Revision, Service
from manager.state.queries.releases import name_revision
from manager.state.queries.revisions import get_revision
from skep.api.labels.table.rollouts import FULL_SET, MATCH_SHARE
from skep.api.labels.tasks import with_task_labels
from skep.api.reasons.updates import RolloutReason, UpdateReason, parse_update_message
from skep.process.printable import sanitize_line

_STACK_IMAGE_LABEL = "com.docker.stack.image"

AWAITING_PROMOTION: Final = "waits to be promoted"
MANUAL_PAUSE: Final = "paused by hand"
NO_REPLICAS: Final = "the service has no replicas"
WAITING_FOR_REQUESTS: Final = "waits until this step has had"
WAITING_FOR_RELEASE: Final = "is held back by"
WAITING_FOR_DEPENDENCY: Final = "follows a dependency, and waits for"
TOO_FEW_REQUESTS: Final = "the deadline passed before this step had"
UNDECIDED_CONNECTIONS: Final = (
    "enough connections to decide on max-failed-connections: so far, too many fail"
)
NO_NODES: Final = "waits for nodes: too few are available for this step"
SMOKE_TEST: Final = "waits for the smoke test"


def active_rollout(view: View | Transaction, service_id: str) -> Rollout | None:
    """Return a service's rollout if it is in progress, else None."""
    rollout = view.rollouts.get(service_id)
    return None if rollout is None or rollout.is_finished else rollout


def find_started_rollout(
    view: View | Transaction, service_id: str, previous: Rollout | None
) -> Rollout | None:
    """Return the rollout that an update has just started, given the rollout before that update."""
    rollout = active_rollout(view, service_id)
    return None if rollout and previous and previous.canary == rollout.canary else rollout


def stable_service(view: View | Transaction, service: Service, rollout: Rollout) -> Service:
    """Return the service with the task template of the stable revision.

    The replica count and any labels that do not affect tasks are taken from the current spec.
    """
    return service_at_revision(service, get_revision(view, service, rollout.stable))


def service_at_revision(service: Service, revision: Revision) -> Service:
    """Return a service with the task template, task labels and endpoint spec of a revision."""
    return replace(
        service,
        spec=replace(
            service.spec,
            TaskTemplate=revision.spec.TaskTemplate,
            EndpointSpec=revision.spec.EndpointSpec,
            Labels=merge_revision_labels(service, revision),
        ),
        spec_version=revision.spec_version,
        registry_auth=revision.registry_auth,
    )


def merge_revision_labels(service: Service, revision: Revision) -> dict[str, str]:
    """Return a service's labels, with the task labels and `com.docker.stack.image` of a revision.

    `docker stack deploy` keeps a service's image if that label matches the image in the stack file.
    """
    labels = with_task_labels(service.spec.Labels, revision.spec.Labels)
    image = revision.spec.Labels.get(_STACK_IMAGE_LABEL)
    if image == labels.get(_STACK_IMAGE_LABEL):
        return labels
    other_labels = {name: text for name, text in labels.items() if name != _STACK_IMAGE_LABEL}
    return other_labels if image is None else {**other_labels, _STACK_IMAGE_LABEL: image}


def is_latest_update(service: Service, rollout: Rollout) -> bool:
    """Return whether a rollout belongs to the most recent update of its service."""
    message = "" if service.update_status is None else service.update_status.Message
    return not rollout.is_finished or UpdateReason.ROLLOUT_ENDED in parse_update_message(message)


def describe(rollout: Rollout) -> str:
    """Return a rollout's state as text."""
    return " ".join(_description_parts(rollout, f"revision {rollout.canary}"))


def describe_for_user(view: View | Transaction, service: Service, rollout: Rollout) -> str:
    """Return a rollout's state as text, with the stack's revision if a deploy has started it."""
    return " ".join(_description_parts(rollout, name_revision(view, service, rollout.canary)))


def _description_parts(rollout: Rollout, revision: str) -> Iterator[str]:
    if rollout.is_finished:
        yield f"rollout {rollout.state}" + (f": {rollout.reason}" if rollout.reason else "")
        return
    yield f"step {rollout.step + 1}/{len(rollout.steps)}"
    yield f"({rollout.steps[rollout.step].share} %),"
    yield f"{rollout.share} % of traffic is on {revision}: {rollout.state}"
    if rollout.reason:
        yield f"({rollout.reason})"


def desired_canaries(rollout: Rollout, replicas: int) -> int:
    """Return how many canary tasks the rollout needs in its current state."""
    share = (
        FULL_SHARE if rollout.state is RolloutState.BAKING else rollout.steps[rollout.step].share
    )
    if share >= FULL_SHARE or rollout.canaries == FULL_SET:
        return replicas
    count = (
        max(ceil(share * replicas / FULL_SHARE), 1)
        if rollout.canaries == MATCH_SHARE
        else rollout.canaries
    )
    # In a global service, canaries replace stable tasks. Keep at least one stable task to serve
    # the remaining traffic.
    keeps_stable_task = rollout.is_global and replicas > (1 if rollout.is_single_node else 0)
    return min(count, replicas - 1 if keeps_stable_task else replicas)


def is_kept_for_inspection(rollout: Rollout) -> bool:
    """Return whether a failed canary is kept running without traffic, due to `on-fail=pause`."""
    return rollout.pauses_on_failure and not rollout.share and is_halted(rollout)


def has_progressed(before: Rollout, after: Rollout) -> bool:
    """Return whether a change to a rollout triggers an event and a notification."""
    return _progress_key(before) != _progress_key(after)


def _progress_key(rollout: Rollout) -> tuple[object, ...]:
    # Ignore the canary weight while a step starts: in a global service, it rises with each node.
    share = None if rollout.state is RolloutState.STARTING else rollout.share
    return rollout.canary, rollout.state, rollout.step, share, is_halted(rollout)


def is_planned_pause(rollout: Rollout) -> bool:
    """Return whether a rollout is paused at a gate or by a user."""
    return rollout.state is RolloutState.PAUSED and not rollout.wait_reasons.isdisjoint(
        (RolloutReason.AWAITING_PROMOTION, RolloutReason.MANUAL_PAUSE)
    )


def is_paused_manually(rollout: Rollout) -> bool:
    """Return whether a user has paused a rollout."""
    return (
        rollout.state is RolloutState.PAUSED and RolloutReason.MANUAL_PAUSE in rollout.wait_reasons
    )


def awaits_capacity(rollout: Rollout) -> bool:
    """Return whether a rollout is waiting because it has no replicas or too few nodes."""
    return RolloutReason.NO_CAPACITY in rollout.wait_reasons


def awaits_dependency(rollout: Rollout) -> bool:
    """Return whether a rollout is waiting so that it does not pass a service that it depends on."""
    return RolloutReason.WAITING_FOR_DEPENDENCY in rollout.wait_reasons


def is_halted(rollout: Rollout) -> bool:
    """Return whether a rollout is paused by a failure or by missing data."""
    return rollout.state is RolloutState.PAUSED and not is_planned_pause(rollout)


def has_too_few_requests(rollout: Rollout) -> bool:
    """Return whether a rollout is paused because its step had too few requests."""
    return (
        rollout.state is RolloutState.PAUSED
        and RolloutReason.TOO_FEW_REQUESTS in rollout.wait_reasons
    )


def has_undecided_connections(rollout: Rollout) -> bool:
    """Return whether a rollout waits or is paused because too many of its few connections fail."""
    return RolloutReason.UNDECIDED_CONNECTIONS in rollout.wait_reasons


def format_pause_reason(rollout: Rollout, note: str) -> str:
    """Return the reason of a planned pause, followed by a note about its checks."""
    is_at_gate = RolloutReason.AWAITING_PROMOTION in rollout.wait_reasons
    reason = AWAITING_PROMOTION if is_at_gate else MANUAL_PAUSE
    return sanitize_line(f"{reason}; {note}") if note else reason
