"""Warn of the services that keep running while their database goes back to older data."""

from __future__ import annotations

from collections.abc import Iterator

from manager.data.core.groups import DataGroup
from manager.services.core.backup_admission import is_database_of
from manager.state.core.transaction import Transaction
from manager.state.objects.restore import Restore, RestoredVolume
from manager.state.objects.service import Service
from manager.state.queries.task_state import counts_as_running
from skep.api.databases import find_declared_server
from skep.api.labels.table.rollouts import ROLLOUT_STRATEGY, Strategy


def iter_client_warnings(tx: Transaction, restore: Restore, group: DataGroup) -> Iterator[str]:
    """Name the stack's services that may be clients of a restored database: all but databases."""
    stacks = {v.owner for v in restore.volumes if v.owner and _replaces_database(v, group)}
    services = (service for stack in stacks for service in tx.services.by(owner=stack))
    specs = {s.spec.Name: s.spec for s in services if _may_cache_rows(tx, s)}
    if clients := sorted(specs.keys() - {slot.name for slot in group.slots}):
        target = f"SERVICE` for each client among {', '.join(clients)}"
        # Without --detach, docker would wait at a rollout's pause, and nobody could promote it.
        yield (
            "the restore does not restart the database's clients, which can fail on cached data: "
            "afterwards, run `docker service update --detach --force "
            + (target if clients[1:] else f"{clients[0]}`")
        )
    for name in clients:
        if ROLLOUT_STRATEGY.read(specs[name].Labels) is not Strategy.ROLLING:
            yield (
                f"{name} restarts in a rollout, and keeps its old tasks until that ends: at each "
                f"pause, run `skep rollout promote {name}`"
            )


def _replaces_database(volume: RestoredVolume, group: DataGroup) -> bool:
    """Return whether a database gets other data. A member's empty volume gets the same again."""
    has_data = bool(volume.snapshot or volume.copy or volume.standby)
    return has_data and any(
        volume.load or is_database_of(slot, volume.name) for slot in group.slots
    )


def _may_cache_rows(tx: Transaction, service: Service) -> bool:
    if service.job or find_declared_server(service.spec.Labels):
        return False
    tasks = tx.tasks.by(service=service.id)
    return any(counts_as_running(task, tx.nodes.get(task.node_id)) for task in tasks)
