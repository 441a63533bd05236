"""Divide the writes of a deploy among its steps.

The whole stack is first written tentatively, to validate it and to find the changes. If the
deploy has several steps, these writes are undone, and each step stores its part of the request.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Iterable, Mapping, Sequence

from msgspec import Struct, field
from msgspec.structs import replace

from manager.access.admission.core import references
from manager.orchestrator.claims.core.binding import store_claim
from manager.orchestrator.core.defaults import restart_policy
from manager.orchestrator.core.dependencies import meets_condition
from manager.orchestrator.core.wanted_slots import count_wanted_tasks
from manager.stacks.core.changeset import Changeset
from manager.stacks.core.dependency_graph import DependencyGraph, build_graph
from manager.stacks.core.members import take_snapshot
from manager.stacks.steps.cleaning import order_cleaning_steps
from manager.stacks.steps.table import STEP_KINDS
from manager.stacks.write.apply import write_objects
from manager.stacks.write.data_copies import DataPlan, drop_unfilled_claim
from manager.stacks.write.secrets_and_configs import get_kind
from manager.state.core.transaction import Transaction
from manager.state.objects.major_upgrade import UpgradePlan
from manager.state.objects.service import Service
from manager.state.objects.stack import DeployStep, StackSnapshot, WatchedService
from manager.state.queries.secret_versions import get_original_name
from manager.state.queries.stacks import list_services
from skep.api.labels.table.services import Condition
from skep.api.types.deploys.stacks import DeployPhase, PlannedPhase, StackDeployRequest, StackSpec
from skep.api.types.tasks import RestartCondition

_ObjectKey = tuple[str, str]
"""The kind and the name of an object."""


class Order(Struct, frozen=True):
    """The steps of a deploy, and the phases that its plan shows.

    written:  the writes that stay in the transaction. With steps, these are only new logins.
    target:   the stack after the last step; None without steps.
    """

    written: Changeset
    phases: list[PlannedPhase] = field(default_factory=list)
    steps: list[DeployStep] = field(default_factory=list)
    target: StackSnapshot | None = None


def divide_into_steps(
    changeset: Changeset,
    request: StackDeployRequest,
    baseline: StackSnapshot,
    data: DataPlan,
    upgrades: Sequence[UpgradePlan],
    *,
    changes_password: bool,
) -> Order:
    """Split a changeset into steps, and undo the writes that they defer.

    Call this last in the same savepoint as `apply_spec`, with the request that it returned.
    changes_password:  a database gets a password that a rollback may have to keep.
    """
    tx = changeset.tx
    services = {service.spec.Name: service for service in list_services(tx, changeset.stack)}
    changed = {service.spec.Name: service for service in changeset.list_changed_services()}
    graph = build_graph(changeset.stack, [service.spec for service in services.values()])
    has_phases = changeset.rules.pulls_images_first or data.cleaning
    if not has_phases and not changeset.rules.runs_gates_first:
        # A job may need a change that it does not declare, so only the tasks wait for it.
        graph = replace(graph, gates=frozenset())
    only_step = DeployStep(DeployPhase.SERVICES, sorted(changed))
    at_once = Order(changeset, _to_planned_phases(tx, [only_step], changed))
    if not changeset.rules.stores_steps:
        return at_once
    # Also wait for gate jobs that an earlier deploy or another command has left running.
    running = [services[n] for n in sorted(graph.gates - changed.keys()) if changed]
    running = [job for job in running if not meets_condition(tx, job, Condition.COMPLETE)]
    names = [*changed, *(job.spec.Name for job in running)]
    steps = [DeployStep(DeployPhase.DATA, [], copies=[*data.copies])] if data.copies else []
    steps += order_cleaning_steps(graph, names, data.cleaning)
    if not baseline.services and (len(steps) == 1 or not has_phases):
        # Write everything at once: no earlier release is at risk, and scripts expect the services
        # to exist as soon as the deploy returns.
        return at_once
    preparations = [step for kind in STEP_KINDS for step in kind.plan(changeset, baseline)]
    preparations += [DeployStep(DeployPhase.DATA, [], upgrades=[*upgrades])] if upgrades else []
    early = _list_early_services(graph, changed, baseline)
    early |= {name for name, new in changeset.successors.items() if early.intersection(new)}
    steps = _move_to_successors(steps, changeset.successors)
    displayed_steps = [*preparations, *_move_to_first_step(steps, early & changed.keys())]
    phases = _to_planned_phases(
        tx, displayed_steps, changed | {job.spec.Name: job for job in running}
    )
    if not preparations and len(steps) == 1:
        return Order(changeset, phases)
    # A rollback can keep only the secrets that exist, so the first step then writes them all.
    may_keep = changes_password or (
        request.RestoreSecrets is False and changeset.rules.keeps_variables
    )
    steps = _add_writes(
        changeset, request, [*preparations, *steps], early, writes_secrets_first=may_keep
    )
    steps = _without_waits_for_loaders(steps, baseline)
    target = take_snapshot(tx, changeset.stack, without_ids=changeset.pruned_ids)
    written = _undo_changes(changeset, request, data, services.keys() - changed.keys())
    for job in running:
        written.watch(job.id)
    steps = [_with_spec_versions(tx, step) if step.writes else step for step in steps]
    return Order(written, phases, steps, target)


def _list_loaders(step: DeployStep) -> set[str]:
    """Return the services that load a step's dumps. They get no other task until that is done."""
    return {copy.service for copy in step.copies if copy.origin.is_dump}


def _without_waits_for_loaders(
    steps: Sequence[DeployStep], baseline: StackSnapshot
) -> list[DeployStep]:
    """Let jobs start as soon as a copied database meets their condition. No release is at risk."""
    new = {name for step in steps for name in _list_loaders(step)} - baseline.services.keys()
    return [
        replace(step, services=[name for name in step.services if name not in new])
        if step.phase is DeployPhase.DEPENDENCIES
        else step
        for step in steps
    ]


def _list_early_services(
    graph: DependencyGraph, changed: dict[str, Service], baseline: StackSnapshot
) -> set[str]:
    """Return the new services that may be undeclared dependencies of a gate.

    A gate is a job that other services wait for. These services start ahead
    of their step if the gate is retried on failure, or on the stack's first deploy.
    """
    gates = graph.gates.intersection(changed)
    policies = (restart_policy(changed[name].spec.TaskTemplate) for name in gates)
    if baseline.services and all(policy.condition is RestartCondition.NONE for policy in policies):
        return set()
    new = changed.keys() - baseline.services.keys() - gates
    return {
        name
        for name in new
        if graph.collect_dependencies([name]).intersection(changed) <= new - gates
    }


def _move_to_successors(
    steps: Sequence[DeployStep], successors: Mapping[str, Sequence[str]]
) -> list[DeployStep]:
    """Stop each renamed service in the step that creates its first successor."""
    indexes = {name: index for index, step in enumerate(steps) for name in step.services}
    for name in successors.keys() & indexes.keys():
        indexes[name] = min(indexes[new] for new in successors[name])
    return [
        replace(step, services=sorted(name for name in indexes if indexes[name] == index))
        for index, step in enumerate(steps)
    ]


def _move_to_first_step(steps: Sequence[DeployStep], early: set[str]) -> list[DeployStep]:
    """Move the `early` services to the first step, so that the plan shows when they are written."""
    first, *later = steps
    if first.copies or first.cleaning:
        return [first, *_move_to_first_step(later, early.difference(first.services))]
    return [
        replace(first, services=sorted(early.union(first.services))),
        *(replace(step, services=[n for n in step.services if n not in early]) for step in later),
    ]


def _add_writes(
    changeset: Changeset,
    request: StackDeployRequest,
    steps: Sequence[DeployStep],
    early: Collection[str],
    *,
    writes_secrets_first: bool,
) -> list[DeployStep]:
    """Assign each changed object to the first step that uses it, or else to the last step."""
    unwritten = {(c.Kind, c.Name) for c in changeset.changes if c.Action != "remove"}
    changed = {service.spec.Name: service for service in changeset.list_changed_services()}
    secrets = {key for key in unwritten if key[0] == "secret" and writes_secrets_first}
    result = []
    for step in steps:
        if step.pulls:
            result.append(step)
            continue
        ahead = _list_loaders(step) if step.copies or step.cleaning else early
        services = [changed[name] for name in changed.keys() & {*step.services, *ahead}]
        keys = (
            unwritten
            if step is steps[-1]
            else unwritten & (secrets | _collect_object_keys(changeset.tx, services))
        )
        if step.backups:  # nothing may change yet, except the secrets that the backups need
            keys = unwritten & {("secret", backup.repository) for backup in step.backups}
        if step.upgrades:  # a load needs the new secrets and configs, but the service must wait
            keys = _collect_object_keys(changeset.tx, (changed[u.service] for u in step.upgrades))
            keys = {key for key in unwritten & keys if key[0] != "service"}
        checks = {
            name: changed[name].image_checks[-1]
            for kind, name in keys
            if kind == "service" and changed[name].image_checks
        }
        result.append(replace(step, writes=_filter_request(request, keys), image_checks=checks))
        unwritten = unwritten - keys
    return result


def _collect_object_keys(tx: Transaction, services: Iterable[Service]) -> set[_ObjectKey]:
    """Return the keys of the given services and of their networks, secrets and configs."""
    keys = set()
    for spec in (service.spec for service in services):
        keys.add(("service", spec.Name))
        for version in references.iter_secrets_and_configs(tx, spec):
            keys.add((get_kind(version).table.kind, get_original_name(version)))
        for attachment in (*spec.TaskTemplate.Networks, *spec.Networks):
            if network := tx.networks.get(attachment.Target):
                keys.add(("network", network.spec.Name))
    return keys


def _filter_request(
    request: StackDeployRequest, keys: Collection[_ObjectKey]
) -> StackDeployRequest:
    """Return a copy of the request that contains only the objects in `keys`."""
    spec = request.Spec
    part = StackSpec(
        Name=spec.Name,
        Services=[service for service in spec.Services if ("service", service.Name) in keys],
        Networks=[network for network in spec.Networks if ("network", network.Name) in keys],
        Secrets=[secret for secret in spec.Secrets if ("secret", secret.Name) in keys],
        Configs=[config for config in spec.Configs if ("config", config.Name) in keys],
    )
    auth = {
        name: value for name, value in request.RegistryAuth.items() if ("service", name) in keys
    }
    return replace(
        request,
        Spec=part,
        RegistryAuth=auth,
        Accept=[],
        CommitOrders={},
        Images={},
        KeepsImages=False,
        UnresolvedTags={},
        Notes=[],
        ShowsNotes=False,
        Project=None,
        CleanWith=None,
        BuildDifferences={},
    )


def _undo_changes(
    changeset: Changeset, request: StackDeployRequest, data: DataPlan, unchanged: Iterable[str]
) -> Changeset:
    """Undo the tentative writes, except the claims and the logins of unchanged services."""
    changeset.tx.undo()
    for claim in data.unfilled:
        drop_unfilled_claim(changeset.tx, claim)
    for claim in changeset.adopted:
        store_claim(changeset.tx, claim)
    written = dataclasses.replace(changeset, changes=[], remarks=[], watched=[], created_ids=[])
    write_objects(written, _filter_request(request, {("service", name) for name in unchanged}))
    return written


def _with_spec_versions(tx: Transaction, step: DeployStep) -> DeployStep:
    """Record the current version of each service in a step, to detect concurrent changes."""
    assert step.writes is not None
    stored = {spec.Name: tx.services.find(name=spec.Name) for spec in step.writes.Spec.Services}
    pending = [
        WatchedService("", name, 0) if s is None else WatchedService(s.id, name, s.spec_version)
        for name, s in stored.items()
    ]
    return replace(step, pending=pending)


def _to_planned_phases(
    tx: Transaction, steps: Iterable[DeployStep], changed: dict[str, Service]
) -> list[PlannedPhase]:
    jobs = {name for name, s in changed.items() if s.job is not None and count_wanted_tasks(tx, s)}
    return [
        PlannedPhase(
            Phase=step.phase,
            Services=sorted([*step.services, *(upgrade.service for upgrade in step.upgrades)]),
            Jobs=[]
            if step.pulls
            else sorted(jobs.intersection(step.services).union(step.cleaning_jobs)),
            Images=sorted({pull.image for pull in step.pulls}),
            Volumes=[backup.volume for backup in step.backups]
            + [volume.name for copy in step.copies for volume in copy.volumes],
        )
        for step in steps
        if step.services or step.backups or step.copies or step.upgrades
    ]
