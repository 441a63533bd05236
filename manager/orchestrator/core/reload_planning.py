"""Decide whether a spec change can be applied by reloading a task, and plan the reloads.

A *reload* switches a running task to new versions of its secrets and configs, without a restart.
Reloads are batched in the same way as task replacements.
"""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from manager.orchestrator.core.database_passwords import list_password_ids
from manager.orchestrator.core.defaults import UpdateSettings
from manager.orchestrator.core.dirty import needs_update
from manager.orchestrator.core.draft import ServiceDraft
from manager.orchestrator.core.reload_progress import get_ready_ns, has_reload_failed, is_reloading
from manager.state.objects.node import Node
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.node_status import is_up
from skep.api.labels.change_mode import is_reloadable
from skep.api.labels.secret_variables import list_variable_source_ids
from skep.api.labels.tasks import has_same_tasks
from skep.api.reasons.tasks import TaskReason
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskSpec, TaskState


def is_reload(old: ServiceSpec, new: ServiceSpec) -> bool:
    """Return whether a spec change can be applied by reloading tasks instead of replacing them."""
    template = _with_new_references(old.TaskTemplate, new.TaskTemplate, old.Labels)
    return template is not None and has_same_tasks(replace(old, TaskTemplate=template), new)


def may_reload(service: Service, task: Task, node: Node | None) -> bool:
    """Return whether a reload would bring a task up to date.

    A task that is still starting is replaced instead: it may have read the old files, and may not
    be ready to handle the reload signal.
    """
    if task.status.State is not TaskState.RUNNING or TaskReason.FAILS_HEALTH_CHECK in task.reasons:
        return False
    spec = _with_new_references(task.spec, service.spec.TaskTemplate, task.service_labels)
    return (
        spec is not None
        and is_up(node)
        and not needs_update(service, replace(task, spec=spec, reload=None), node)
    )


def _with_new_references(
    old: TaskSpec, new: TaskSpec, labels: Mapping[str, str]
) -> TaskSpec | None:
    """Return `old` with the secrets and configs of `new`, or None if they cannot be reloaded.

    A reload requires changed references, unchanged targets and unchanged environment variables.
    """
    before, after = old.ContainerSpec, new.ContainerSpec
    if not is_reloadable(labels) or before is None or after is None:
        return None
    if (before.Secrets, before.Configs) == (after.Secrets, after.Configs):
        return None
    old_ids, new_ids = _index_by_target(before), _index_by_target(after)
    if old_ids.keys() != new_ids.keys():
        return None
    replaced_ids = {id_ for target, id_ in old_ids.items() if id_ != new_ids[target]}
    # A declared database sets its passwords when a task starts.
    if replaced_ids & (list_variable_source_ids(old, labels) | list_password_ids(old, labels)):
        return None
    return replace(old, ContainerSpec=replace(before, Secrets=after.Secrets, Configs=after.Configs))


def _index_by_target(container: ContainerSpec) -> dict[tuple[str, object], str]:
    """Return the ids by kind and target. A target is a file's name, owner and mode."""
    return {
        **{("secret", r.File or r.SecretID): r.SecretID for r in container.Secrets},
        **{("config", r.File or r.ConfigID): r.ConfigID for r in container.Configs},
    }


def try_reload(draft: ServiceDraft, tasks: list[Task], version: Service) -> bool:
    """Plan the reload of a slot's outdated task; return False if the slot needs a new task.

    version:  the version of the service that the slot should run.
    """
    if len(tasks) != 1 or not draft.view.may_store_reloads:
        return False
    (task,) = tasks
    is_same_version = draft.service_for(task) is version
    if not is_same_version or not may_reload(version, task, draft.nodes.get(task.node_id)):
        return False
    if not draft.view.waits_for_update:  # otherwise a later pass reloads the task
        draft.reload(task, version)
    return True


def occupies_batch_slot(draft: ServiceDraft, tasks: list[Task], policy: UpdateSettings) -> bool:
    """Return whether an up-to-date slot still counts against a rollout's reload parallelism.

    No failure action applies to a secret rotation during a rollout. Instead, a slot whose task has
    failed keeps counting until its replacement has run for the `--update-monitor` period.
    """
    if not tasks or not is_reloadable(tasks[-1].service_labels):
        return False
    task = tasks[-1]
    if task.node_id and not is_up(draft.nodes.get(task.node_id)):
        return False
    if task.reload is not None:
        if is_reloading(task) or has_reload_failed(task, policy.monitor_ns):
            return task.status.State is not TaskState.SHUTDOWN
        until_ns = get_ready_ns(task) + policy.delay_ns
    elif task.attempt and task.status.State is TaskState.RUNNING:
        until_ns = task.running_ns + policy.monitor_ns
    else:
        return bool(task.attempt) and draft.is_runnable(task)
    return draft.wait_until(until_ns)
