"""Refuse a service whose `depends_on` can never be met."""

from __future__ import annotations

from collections.abc import Iterator

from manager.orchestrator.core.dependencies import find_service, meets_condition, parse_dependencies
from manager.orchestrator.core.replicated import get_replicas
from manager.orchestrator.core.wanted_slots import count_wanted_tasks
from manager.stacks.checks.comparison import Comparison
from manager.stacks.core.remarks import Remark
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from skep.api.labels.table.services import DEPENDS_ON, Condition


def check_dependencies(comparison: Comparison) -> Iterator[Remark]:
    """Yield an error for each such dependency of a changed service."""
    for service in comparison.watched:
        for problem in _iter_problems(comparison.tx, service):
            yield Remark.error(f"service {service.spec.Name}", problem)


def _iter_problems(tx: Transaction, service: Service) -> Iterator[str]:
    for dependency in parse_dependencies(service.spec) if count_wanted_tasks(tx, service) else ():
        target = find_service(tx, service.spec, dependency.name)
        if target is None:
            problem = "there is no such service"
        elif meets_condition(tx, target, dependency.condition):
            continue
        elif dependency.condition is Condition.COMPLETE and target.job is None:
            problem = "it is not a job"
        elif target.spec.Mode.Replicated is not None and not get_replicas(target.spec):
            problem = "it has no replicas"
        else:
            continue
        name, condition = dependency.name, dependency.condition
        yield f"label {DEPENDS_ON}: {name} can never be {condition}: {problem}"
