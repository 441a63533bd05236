"""Judge a deploy's replication groups by their primaries."""

from __future__ import annotations

from msgspec.structs import replace

from manager.orchestrator.core.updater import is_updating
from manager.orchestrator.core.wanted_slots import count_wanted_tasks, is_outdated
from manager.stacks.core.service_progress import ServiceProgress
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision
from manager.state.queries.replication import (
    find_serving_primary,
    is_replication_group,
    list_members,
)
from skep.api.labels.table.replication import REPLICATION_PRIMARY
from skep.api.labels.tasks import has_same_tasks
from skep.api.types.data.replication import MemberRole
from skep.api.types.deploys.stacks import ServiceState


def explain_missing_primary(view: View | Transaction, service: Service) -> str:
    """Return why a group cannot serve its clients; "" if it can, or if the service is no group."""
    if not is_replication_group(service.spec):
        return ""
    if find_serving_primary(view, view.tasks.by(service=service.id)) is not None:
        return ""
    roles = {member.role for member in list_members(view, service)}
    if MemberRole.PRIMARY in roles:
        return "its members do not agree on one primary"
    if MemberRole.STANDBY in roles:
        return "no member is the primary"
    return f"no member answers the probe {REPLICATION_PRIMARY}"


def require_primaries(
    view: View | Transaction, revision: StackRevision, services: list[ServiceProgress]
) -> list[ServiceProgress]:
    """Hold back the end of a deploy for each group that has lost its primary since it was ready."""

    def check(progress: ServiceProgress) -> ServiceProgress:
        service = view.services.get(progress.id)
        reason = service and explain_missing_primary(view, service)
        if not service or not reason or not count_wanted_tasks(view, service):
            return progress
        return replace(progress, state=ServiceState.STARTING, message=reason, was_ready=True)

    is_ending = not revision.next_steps and all(s.state is ServiceState.READY for s in services)
    return [*map(check, services)] if is_ending else services


def needs_only_primary(view: View | Transaction, revision: StackRevision, service: Service) -> bool:
    """Return whether a deploy leaves a group as it is, and so waits for no missing member."""
    if not is_replication_group(service.spec) or is_updating(service):
        return False
    before = revision.baseline.services.get(service.spec.Name)
    after = revision.snapshot.services.get(service.spec.Name)
    return (
        before is not None
        and after is not None
        and has_same_tasks(before.spec, after.spec)
        and before.spec.Mode == after.spec.Mode
        and not any(is_outdated(view, service, m.task) for m in list_members(view, service))
    )
