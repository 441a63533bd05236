"""Read the `skep.stateful` label, and derive the volumes and DNS names of a slot."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from manager.state.objects.task import Task
from manager.state.queries.mounts import list_mounts
from skep.api.container_templates import TemplateContext, expand_container
from skep.api.labels.replication import has_role_probe
from skep.api.labels.table.services import STATEFUL
from skep.api.templates.limits import Budget
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.data.claims import CLAIMED_VOLUMES_LABEL, list_claimable_volumes
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskSpec


def is_stateful(spec: ServiceSpec) -> bool:
    """Return whether a service's slots are bound to their nodes and volumes."""
    return spec.Mode.Replicated is not None and STATEFUL.read(spec.Labels)


def is_single_server(spec: ServiceSpec) -> bool:
    """Return whether a service has neither a role probe nor several stateful slots."""
    replicas = spec.Mode.Replicated.Replicas if spec.Mode.Replicated else None
    return not has_role_probe(spec.Labels) and not (is_stateful(spec) and (replicas or 1) > 1)


def is_claim_exempt(labels: Mapping[str, str]) -> bool:
    """Return whether `skep.stateful=false` lets a service run anywhere, despite its mounts."""
    return STATEFUL.find(labels) is False


def is_bound_task(task: Task) -> bool:
    """Return whether a claim pins a task to its node, or the task reported anonymous volumes."""
    return CLAIMED_VOLUMES_LABEL in task.service_labels or bool(task.status.UnnamedVolumes)


def is_stateful_task(task: Task) -> bool:
    """Return whether a task was created from the spec of a stateful service."""
    return STATEFUL.read(task.service_labels) and task.slot > 0 and task.job_iteration is None


def list_slot_dns_names(task: Task, aliases: Iterable[str]) -> list[str]:
    """Return the stable names of a task's slot: `db-1` for the service or alias `db`.

    `db.1` is unusable, since URL parsers treat a name that ends in a number as an IPv4 address.
    """
    return [f"{name}-{task.slot}" for name in (task.service_name, *aliases)]


def list_slot_volumes(
    template: TaskSpec, service_name: str, labels: dict[str, str], slot: int, other: str = ""
) -> list[str]:
    """Return the names of a slot's volumes, with their template placeholders expanded.

    other:  a dummy value for all other placeholders, which can change during a slot's lifetime.
    Errors:  TemplateError.
    """
    context = TemplateContext(
        service_name=service_name, service_labels=labels, task_slot=str(slot),
        service_id=other, task_id=other, task_name=other,
        node_id=other, node_hostname=other, node_os=other, node_architecture=other,
    )  # fmt: skip
    mounts = list_mounts(template)
    expanded = expand_container(ContainerSpec(Mounts=mounts), context, Budget(is_stored=True))
    return list_claimable_volumes(expanded.Mounts)
