"""The plan of a deploy or a rollback, and the stages that both share."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from msgspec import Struct, field
from msgspec.structs import replace

from manager.services.core.backup_settings import BackupSettings, list_backup_settings
from manager.stacks.checks.comparison import Comparison, Forecast, Operation
from manager.stacks.core.changeset import Changeset
from manager.stacks.core.members import take_snapshot
from manager.stacks.core.remarks import Remark
from manager.stacks.plan.order import Order
from manager.stacks.rules import StackRules
from manager.state.core.transaction import Transaction
from manager.state.objects.stack import StackRevision, StackSnapshot
from manager.state.queries.stacks import find_deployed, find_latest
from manager.state.queries.volume_ids import VolumeID
from skep.api.types.deploys.stacks import PlannedPhase, StackChange, StackDeployRequest, StackSpec


class Plan(Struct, frozen=True, kw_only=True):
    """What a change will do. Its first writes are already in the transaction that has made it.

    baseline:  the whole stack before the change.
    replaced:  the deploy in progress that the change supersedes.
    revision:  the new revision, before it has a number.
    interrupted_ids:  the tasks whose interrupted first starts the hazards name.
    """

    id: str = ""
    rules: StackRules
    changes: list[StackChange]
    forecast: Forecast
    remarks: list[Remark]
    phases: list[PlannedPhase] = field(default_factory=list)
    baseline: StackSnapshot
    replaced: StackRevision | None = None
    revision: StackRevision
    interrupted_ids: Collection[str] = ()


class Before(Struct, frozen=True):
    """A stack before a change, with the stable spec of each service that is in a rollout."""

    snapshot: StackSnapshot
    backups: Mapping[VolumeID, BackupSettings]


def read_before(tx: Transaction, stack: str) -> Before:
    """Read all that the checks need from the time before the writes."""
    return Before(take_snapshot(tx, stack, uses_stable_specs=True), list_backup_settings(tx))


def compare(
    changeset: Changeset,
    before: Before,
    operation: Operation,
    forecast: Forecast,
    request: StackDeployRequest | None = None,
) -> Comparison:
    """Return the input of the checks, once a change is written."""
    tx, stack = changeset.tx, changeset.stack
    after = take_snapshot(tx, stack, without_ids=changeset.pruned_ids)
    return Comparison(
        tx=tx,
        stack=stack,
        rules=changeset.rules,
        operation=operation,
        request=request or StackDeployRequest(Spec=StackSpec(Name=stack)),
        restores_secrets=changeset.restores_secrets,
        before={name: saved.spec for name, saved in before.snapshot.services.items()},
        after={name: saved.spec for name, saved in after.services.items()},
        changes=[
            replace(c, Tasks=forecast.tasks.get(c.Name)) if c.Kind == "service" else c
            for c in changeset.changes
        ],
        watched=[tx.services.require(watched.id) for watched in changeset.watched],
        created_ids=changeset.created_ids,
        pruned_ids=changeset.pruned_ids,
        pruned_names=changeset.list_pruned_services(),
        successors=changeset.successors,
        old_backups=before.backups,
        forecast=forecast,
    )


def limit_acceptance(tx: Transaction, stack: str, remarks: Iterable[Remark]) -> list[Remark]:
    """Put the deployed revision into each name, so that a flag left in a script accepts nothing."""
    number = deployed.number if (deployed := find_deployed(tx, stack)) else 0
    return [r.as_blocking(r.name, number, stack=stack) if r.name else r for r in remarks]


def draft_revision(
    order: Order, baseline: StackSnapshot, summary: str, deadline_ns: int
) -> StackRevision:
    """Return the revision that carries out some writes and steps, with the stack's settings."""
    written = order.written
    tx, stack = written.tx, written.stack
    pending = [service for step in order.steps for service in step.pending]
    names = {watched.name for watched in (*written.watched, *pending)}
    snapshot = take_snapshot(tx, stack, without_ids=written.pruned_ids)
    services = {name: saved for name, saved in baseline.services.items() if name in names}
    latest = find_latest(tx, stack)
    return StackRevision(
        id="",
        stack=stack,
        author=written.author,
        summary=summary,
        snapshot=replace(snapshot, services=(order.target or snapshot).services),
        baseline=replace(baseline, services=services),
        watched=written.watched,
        created_ids=written.created_ids,
        pruned_ids=written.pruned_ids,
        progress_ns=tx.now_ns,
        deadline_ns=deadline_ns,
        defaults=written.rules.defaults,
        project=latest.project if latest else None,
        environment=latest.environment if latest else None,
        preview=latest.preview if latest else None,
        next_steps=order.steps,
    )
