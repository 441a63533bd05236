"""Plan the rollback of a single service, with the forecasts of a stack's plan."""

from __future__ import annotations

from functools import partial

from msgspec.structs import replace

from manager.access.core.view import hide_service_names
from manager.orchestrator.data_loss.core.hazards import list_data_hazards
from manager.services.core.backup_settings import list_backup_settings
from manager.services.core.spec_diff import diff_specs
from manager.services.revisions import admit_revision, apply_rollback
from manager.services.update import find_current_service
from manager.stacks.checks.backups import iter_backup_hazards, iter_standby_hazards
from manager.stacks.checks.downtime import iter_downtime_hazards
from manager.stacks.core.remarks import Remark, list_hazards
from manager.stacks.core.scheduling_dry_run import forecast_tasks
from manager.stacks.plan.plan import limit_acceptance
from manager.stacks.rules import read_rules
from manager.state.core.transaction import Transaction
from manager.state.objects.owners import get_owner
from manager.state.objects.task import Task
from manager.state.queries.stacks import list_services
from manager.state.refs import resolve_service
from manager.trust.admission import ImageAdmission, TrustEnv
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.types.deploys.revisions import ServiceRollbackPlan
from skep.api.types.deploys.stacks import StackChange


async def plan_service_rollback(env: TrustEnv, ref: str, number: int) -> ServiceRollbackPlan:
    """Return the changes and hazards of a rollback. Errors: those of `roll_back_to_revision`."""
    image = await admit_revision(env, await find_current_service(env, ref), number)
    plan = await env.store.dry_run(lambda tx: _simulate_rollback(tx, ref, number, image))
    if env.rights is UNRESTRICTED:
        return plan
    hide = partial(hide_service_names, state=env.store.view(), rights=env.rights)
    return replace(plan, Warnings=[*map(hide, plan.Warnings)])


def _simulate_rollback(
    tx: Transaction, ref: str, number: int, image: ImageAdmission
) -> ServiceRollbackPlan:
    old = resolve_service(tx.services, ref)
    stack, name = get_owner(old), old.spec.Name
    rules = read_rules(tx, stack)
    backups = list_backup_settings(tx)
    warnings = [*(apply_rollback(tx, ref, number, image, "").Warnings or ())]
    service = tx.services.require(old.id)
    placed: list[Task] = []
    forecasts = forecast_tasks(tx, [service], placed.append)
    for reason, count in forecasts[name].Unplaced.items():
        warnings.append(f"{count} of its tasks would find no node: {reason}")
    # The other services of its stack may depend on it, which makes it a server.
    services = list_services(tx, stack) if stack else [service]
    remarks = [
        *iter_downtime_hazards(tx, rules, services, forecasts),
        *map(Remark.from_hazard, list_data_hazards(tx, [service], placed)),
        *iter_backup_hazards(tx, backups),
        *iter_standby_hazards([old.spec], [s.spec for s in services]),
    ]
    change = StackChange(
        Kind="service",
        Name=name,
        Action="update",
        Fields=diff_specs(old.spec, service.spec),
        Tasks=forecasts[name],
    )
    return ServiceRollbackPlan(
        Changes=[change] if change.Fields else [],
        Warnings=warnings,
        Hazards=list_hazards(limit_acceptance(tx, stack, remarks)),
    )
