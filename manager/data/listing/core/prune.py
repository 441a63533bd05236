"""Decide which kept copies a prune may delete."""

from __future__ import annotations

from collections.abc import Iterator

from manager.data.core.copies import CopyKind, get_operation_prefix, may_have_own_writes
from manager.data.listing.core.rows import Answers, VolumeGroup, group_volumes
from manager.data.operations.core.tasks import is_stable
from manager.orchestrator.claims.core.consumers import (
    get_service_consumer,
    list_claim_services,
    list_consumer_claims,
    list_slots,
    uses_claim,
)
from manager.orchestrator.claims.core.placement import get_hostname
from manager.state.core.query import View
from manager.state.objects.claim import Claim
from manager.state.objects.node import node_volume_id
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.volume_ids import list_volume_operations
from skep.api.behavior_changes.v0_5_data import UNPROVEN_REPLACEMENTS
from skep.api.errors import InvalidArgument, NotFound
from skep.api.types.data.volume_listing import CopyOutcome, CopyPruneRequest, ListedCopy, PrunedCopy
from skep.api.types.data.volume_operations import VolumeOperationPhase
from skep.process.printable import sanitize_line
from skep.process.times import from_api_time


def check_request(request: CopyPruneRequest) -> None:
    """Reject a request that would delete more than its sender can have meant.

    Errors:  InvalidArgument.
    """
    if request.OlderThan < 0:
        raise InvalidArgument("the age of the copies must not be negative")
    if request.Force and not request.Volumes:
        raise InvalidArgument(
            "a forced prune can delete the last data of a volume: name the volume"
        )


def plan_prune(
    view: View, answers: Answers, request: CopyPruneRequest, now_ns: int
) -> list[PrunedCopy]:
    """Return the selected copies, each as removable or spared. Errors: NotFound."""
    groups = group_volumes(view, answers)
    names = {*request.Volumes}
    known = {group.name for group in groups} | {c.Name for group in groups for c in group.copies}
    known |= {group.part_of for group in groups if group.part_of}
    if unknown := sorted(names - known):
        raise NotFound(f"volume {sanitize_line(unknown[0])} not found: see `skep volume ls`")
    verdicts = (
        _judge(view, answers, group, copy, request, now_ns)
        for group in groups
        for copy in sorted(group.copies, key=lambda copy: (copy.Node, copy.Name))
        if copy.IsKept
        and (not names or not names.isdisjoint((group.name, group.part_of, copy.Name, copy.PartOf)))
        and _is_old_enough(copy, request.OlderThan, now_ns)
    )
    ids = None if request.IDs is None else {*request.IDs}
    return [verdict for verdict in verdicts if ids is None or verdict.ID in ids]


def _is_old_enough(copy: ListedCopy, age_ns: int, now_ns: int) -> bool:
    return not age_ns or 0 < from_api_time(copy.KeptAt) <= now_ns - age_ns


def _judge(
    view: View,
    answers: Answers,
    group: VolumeGroup,
    copy: ListedCopy,
    request: CopyPruneRequest,
    now_ns: int,
) -> PrunedCopy:
    reason = _find_need(view, answers, group) or _explain_unproven(view, group, copy, now_ns)
    is_named = copy.Name in request.Volumes or copy.PartOf in request.Volumes
    if not reason and may_have_own_writes(copy.Name) and not is_named:
        state = "restored" if CopyKind.LOST.matches(copy.Name) else "present"
        reason = f"it may have writes that the {state} {group.name} lacks"
        reason += "" if request.Force else "; name this copy to delete it"
    return PrunedCopy(
        ID=node_volume_id(copy.NodeID, copy.Name),
        Volume=group.name,
        Copy=copy,
        Outcome=CopyOutcome.SPARED if reason and not request.Force else CopyOutcome.REMOVABLE,
        Reason=reason,
    )


def _find_need(view: View, answers: Answers, group: VolumeGroup) -> str:
    """Return why a volume's kept copies may still be needed; "" if they are not."""
    for operation in list_volume_operations(view, group.name, group.owner):
        if operation.is_active:
            return f"a {operation.kind} of {group.name} is in progress"
    if not answers.keys().isdisjoint(group.places):
        return ""
    if group.claim is None:
        absence = "no node that answers has the volume"
    else:
        verb = "does not have the volume" if group.claim.node_id in answers else "does not answer"
        absence = f"its home {get_hostname(view, group.claim)} {verb}"
    return f"it may be the last data of {group.name}: {absence}"


def _explain_unproven(view: View, group: VolumeGroup, copy: ListedCopy, now_ns: int) -> str:
    """Return why the data that has replaced a copy is not known to work; "" if it is."""
    if CopyKind.UNUSED.matches(copy.Name) or CopyKind.FAILED.matches(copy.Name):
        return ""
    if is_change_disabled(view, UNPROVEN_REPLACEMENTS):
        return ""
    view, risk = view.unfiltered, f"it may be the last data of {group.name} that works"
    verdicts = [*_iter_health(view, group.claim, now_ns)] if group.claim else []
    if verdicts:
        return "" if all(verdicts) else f"{risk}: a service of the volume has no healthy task"
    prefix = get_operation_prefix(copy.Name)
    for operation in view.volume_operations.by(volume=group.name):
        if operation.id.startswith(prefix) and operation.phase is VolumeOperationPhase.FAILED:
            return f"{risk}: the {operation.kind} has failed"
    return ""


def _iter_health(view: View, claim: Claim, now_ns: int) -> Iterator[bool]:
    """Yield for each replicated service of a claim whether it has a healthy task on the data."""
    for service in list_claim_services(view, claim):
        is_replicated = service.spec.Mode.Replicated is not None and not service.is_removed
        consumer = get_service_consumer(view, service) if is_replicated else None
        slots = list_slots(view, consumer) if consumer else []
        if any(claim in list_consumer_claims(view, slot) for slot in slots):
            tasks = view.tasks.by(service=service.id)
            yield any(is_stable(task, now_ns) and uses_claim(view, task, claim) for task in tasks)
