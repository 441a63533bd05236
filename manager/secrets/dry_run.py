"""Plan a rotation: run it on a draft of the state, and report its effects."""

from __future__ import annotations

from manager.orchestrator.core.reload_eligibility import is_reload
from manager.orchestrator.core.reload_progress import list_notified_ids
from manager.routing.env import ClusterEnv
from manager.secrets.core.usage import is_active
from manager.secrets.kinds import SecretOrConfigKind
from manager.secrets.rotate import prepare_rotation
from manager.state.core.tables import ROLLOUTS, SERVICES
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.queries.secret_versions import T, list_older_versions
from skep.api.labels.change_mode import get_change_signal
from skep.api.types.contents import PlannedUpdate, RotationPlan, UpdateAction


async def plan_rotation(
    env: ClusterEnv, kind: SecretOrConfigKind[T], ref: str, data: bytes | None, expires: str = ""
) -> RotationPlan:
    """Return the effects of a rotation, and change nothing. Errors: those of the rotation."""
    rotate = await prepare_rotation(env, kind, ref, data, "", expires=expires)

    def change(tx: Transaction) -> RotationPlan:
        response = rotate(tx)
        rows = tx.rows(kind.table)
        older_ids = {v.id for v in list_older_versions(rows, rows.require(response.ID).spec.Name)}
        updates: dict[str, PlannedUpdate] = {
            name: PlannedUpdate(Service=name, Action=UpdateAction.REREAD)
            for name in response.Services
        }
        rollout_ids = {new.id for table, _, new in tx.changes() if table is ROLLOUTS and new}
        for table, before, after in tx.changes():
            if table is SERVICES and isinstance(before, Service) and isinstance(after, Service):
                action = _choose_action(before, after)
                is_later = action is UpdateAction.NEXT_RUN
                updates[after.spec.Name] = PlannedUpdate(
                    Service=after.spec.Name,
                    Action=action,
                    Tasks=0 if is_later else _count_tasks(tx, after, older_ids),
                    Strategy=_get_strategy(tx, after) if after.id in rollout_ids else "",
                )
        return RotationPlan(
            Version=response.Version,
            Unchanged=response.Unchanged,
            Updates=[*updates.values()],
            Warnings=response.Warnings,
        )

    return await env.store.dry_run(change)


def _choose_action(before: Service, after: Service) -> UpdateAction:
    if is_reload(before.spec, after.spec):
        return UpdateAction.SIGNAL if get_change_signal(after.spec.Labels) else UpdateAction.SWITCH
    return UpdateAction.RESTART if after.job is None else UpdateAction.NEXT_RUN


def _count_tasks(tx: Transaction, service: Service, older_ids: set[str]) -> int:
    """Return the number of tasks that would be replaced or notified."""
    tasks = tx.tasks.by(service=service.id)
    return sum(is_active(t) and not older_ids.isdisjoint(list_notified_ids(t)) for t in tasks)


def _get_strategy(tx: Transaction, service: Service) -> str:
    rollout = tx.rollouts.require(service.id)
    if rollout.is_finished:
        return ""
    return "blue-green" if rollout.is_blue_green else "canary"
