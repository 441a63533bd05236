"""DNS names of the containers on an overlay network (its *members*), as sent to other nodes.

A container has the same names as on its own node: its name, aliases, short id and host name.
"""

from __future__ import annotations

from functools import lru_cache

from manager.orchestrator.claims.core.labels import is_stateful_task, list_slot_dns_names
from manager.state.objects.node import Node
from manager.state.objects.task import Task
from skep.api.container_templates import TemplateContext, expand_container
from skep.api.errors import SkepError
from skep.api.ids import short_id
from skep.api.templates.limits import STEP_LIMIT, TEXT_LIMIT_BYTES, TOKEN_LIMIT, Budget
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.tasks import TaskState

# The kernel's limit; no container starts with a longer host name.
_MAX_HOSTNAME_LENGTH = 64
# Limits for expanding a `--hostname` template. They are much lower than on an agent, because the
# leader expands the template for every task in the cluster.
_MAX_TOKENS, _MAX_STEPS, _MAX_TEXT_BYTES = 200, 400, 64 << 10


def get_primary_names(task: Task, network_id: str) -> tuple[str, ...]:
    """Return a task's name, or the network aliases of a standalone container."""
    return (task.name,) if task.service_id else _aliases(task, network_id)


def list_dns_names(task: Task, network_id: str, node: Node) -> tuple[str, ...]:
    """Return all DNS names of a member. The first name is used for PTR records."""
    names = [*get_primary_names(task, network_id), short_id(get_container_id(task))]
    if has_hostname(task):
        hostname = _expand_hostname(task, node)
        # The service's names must resolve only to its load-balanced, healthy tasks.
        service_names = {name.lower() for name in (task.service_name, *_aliases(task, network_id))}
        if hostname.lower() not in service_names:
            names.append(hostname)
    if has_slot_names(task):
        names += list_slot_dns_names(task, _aliases(task, network_id))
    return tuple(dict.fromkeys(name for name in names if name))


def get_container_id(task: Task) -> str:
    """Return the id of a task's container, "" until its node reports one."""
    status = task.status.ContainerStatus
    return status.ContainerID if status is not None else ""


def has_hostname(task: Task) -> bool:
    """Return whether the `--hostname` of the service resolves to this task.

    A replaced task loses the name to its replacement, even if its node is down and cannot stop it.
    """
    spec = task.spec.ContainerSpec
    is_current = task.desired_state in {TaskState.RUNNING, TaskState.COMPLETE}
    return is_current and task.one_off is None and spec is not None and bool(spec.Hostname)


def has_slot_names(task: Task) -> bool:
    """Return whether the stable names of a stateful service's slot resolve to this task."""
    return task.desired_state is TaskState.RUNNING and is_stateful_task(task)


def _aliases(task: Task, network_id: str) -> tuple[str, ...]:
    return tuple(
        name
        for network in task.networks
        if network.network_id == network_id
        for name in network.aliases
    )


def _expand_hostname(task: Task, node: Node) -> str:
    """Return the host name as the task's agent expands it; "" if it is invalid or over budget."""
    template = task.spec.ContainerSpec.Hostname if task.spec.ContainerSpec else ""
    if "{{" not in template:
        return template if len(template) <= _MAX_HOSTNAME_LENGTH else ""
    platform = node.description.Platform
    labels = tuple(task.service_labels.items()) if "Labels" in template else ()
    return _expand_template(
        template,
        (task.service_id, task.service_name, labels),
        (node.id, node.description.Hostname, platform.OS, platform.Architecture),
        (task.id, task.name, str(task.api_slot or node.id)),
    )


# Cached, because a task's names are computed for each of its networks and at each of its changes.
@lru_cache(maxsize=8192)
def _expand_template(
    template: str,
    service: tuple[str, str, tuple[tuple[str, str], ...]],
    node: tuple[str, str, str, str],
    task: tuple[str, str, str],
) -> str:
    service_id, service_name, service_labels = service
    node_id, node_hostname, node_os, node_architecture = node
    task_id, task_name, task_slot = task
    context = TemplateContext(
        service_id=service_id, service_name=service_name, service_labels=dict(service_labels),
        node_id=node_id, node_hostname=node_hostname,
        node_os=node_os, node_architecture=node_architecture,
        task_id=task_id, task_name=task_name, task_slot=task_slot,
    )  # fmt: skip
    # Spend most of the default budget in advance, so that only the lower limits remain.
    budget = Budget()
    budget.spend_tokens(TOKEN_LIMIT - _MAX_TOKENS)
    budget.spend_steps(STEP_LIMIT - _MAX_STEPS)
    budget.spend_text(TEXT_LIMIT_BYTES - _MAX_TEXT_BYTES)
    try:
        hostname = expand_container(ContainerSpec(Hostname=template), context, budget).Hostname
    except SkepError:
        return ""
    return hostname if len(hostname) <= _MAX_HOSTNAME_LENGTH else ""
