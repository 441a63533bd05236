"""Divide the changed services of a deploy into steps.

A *gate* is a job that another service of the stack waits for, such as a migration. Gates run before
all other changes, except for the changes of the services that they depend on:

    db <- migrate <- web, worker     [dependencies: db]  [jobs: migrate]  [services: web, worker]

An unchanged service belongs to no step, but transitive dependencies through it still apply.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from msgspec import Struct
from msgspec.structs import replace

from manager.orchestrator.core.dependencies import parse_dependencies
from manager.state.objects.stack import DeployStep
from skep.api.labels.table.services import CLEANS_DATA, SCHEDULE, Condition
from skep.api.types.deploys.stacks import DeployPhase, StackSpec
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import RestartCondition, RestartPolicy


class DependencyGraph(Struct, frozen=True):
    """The direct dependencies of a stack's services by full name, and the gates among them."""

    targets: Mapping[str, Collection[str]]
    gates: frozenset[str]

    def collect_dependencies(self, names: Iterable[str]) -> set[str]:
        """Return the transitive dependencies of the named services."""
        needed: set[str] = set()
        queue = [*names]
        for name in queue:
            new = set(self.targets[name]) - needed
            needed |= new
            queue += new
        return needed


def build_graph(stack: str, specs: Collection[ServiceSpec]) -> DependencyGraph:
    """Return the dependencies among a stack's services. External dependencies are omitted."""
    by_name = {spec.Name.lower(): spec for spec in specs}
    targets: dict[str, list[str]] = {spec.Name: [] for spec in specs}
    gates = set()
    for spec in specs:
        for dependency in parse_dependencies(spec):
            name = dependency.name.lower()
            if target := by_name.get(f"{stack.lower()}_{name}") or by_name.get(name):
                targets[spec.Name].append(target.Name)
                if dependency.condition is Condition.COMPLETE and _is_unscheduled_job(target):
                    gates.add(target.Name)
    return DependencyGraph(targets, frozenset(gates))


def disable_gate_restarts(stack: StackSpec) -> StackSpec:
    """Return a stack whose gates and cleaning jobs are not restarted without a restart policy."""
    gates = build_graph(stack.Name, stack.Services).gates
    no_restart = RestartPolicy(Condition=RestartCondition.NONE.value)
    services = [
        replace(spec, TaskTemplate=replace(spec.TaskTemplate, RestartPolicy=no_restart))
        if (spec.Name in gates or CLEANS_DATA.read(spec.Labels))
        and spec.TaskTemplate.RestartPolicy is None
        else spec
        for spec in stack.Services
    ]
    return replace(stack, Services=services)


def order_steps(graph: DependencyGraph, changed: Collection[str]) -> list[DeployStep]:
    """Return the steps that deploy the changed services. The graph must be acyclic.

    A gate runs as early as it can, so that a failure leaves the least to undo. The last step is
    always in the `services` phase, and may be empty.
    """
    gates = graph.gates.intersection(changed)
    remaining = graph.collect_dependencies(gates).intersection(changed) | gates
    last = DeployStep(DeployPhase.SERVICES, sorted(set(changed) - remaining))
    needs = {name: graph.collect_dependencies([name]) for name in remaining}
    steps = []
    while unblocked := {name for name in remaining if remaining.isdisjoint(needs[name])}:
        phase = DeployPhase.JOBS if unblocked & gates else DeployPhase.DEPENDENCIES
        steps.append(DeployStep(phase, sorted(unblocked & gates or unblocked)))
        remaining.difference_update(steps[-1].services)
    return [*steps, last]


def _is_unscheduled_job(spec: ServiceSpec) -> bool:
    is_job = spec.Mode.ReplicatedJob is not None or spec.Mode.GlobalJob is not None
    return is_job and not SCHEDULE.is_set(spec.Labels)
