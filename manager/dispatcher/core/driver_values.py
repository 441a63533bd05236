"""The values that secret drivers have returned, and the tasks that are waiting for a value.

Each value is sent under a synthetic id, `<secret id>.<task id>`, and the assigned task's spec is
rewritten to refer to that id. The node sees a plain secret, so nodes of all releases can use it.

    task is assigned ──► waiting ──(a response, or a reusable value)──► has its value ──► ends
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from msgspec.structs import replace

from manager.state.core.query import View
from manager.state.core.secret_references import replace_version_ids
from manager.state.objects.secret import Secret
from manager.state.objects.task import Task
from manager.state.queries.secret_versions import get_original_name
from skep.api.labels.change_mode import is_reloadable
from skep.api.types.cluster.assignments import AssignedSecret
from skep.api.types.secrets import SecretSpec
from skep.api.types.tasks import TaskState
from skep.vault.core.sources import is_leased


class ReuseScope(NamedTuple):
    """Identifies the tasks that can share a reusable value: one service's tasks on one node."""

    secret_id: str
    service_id: str
    node_id: str


@dataclass(slots=True)
class _ScopeState:
    secret: Secret
    task_ids: set[str] = field(default_factory=set)
    waiting: dict[str, None] = field(default_factory=dict)
    reusable: bytes = field(default=b"", repr=False)  # the value shared by the scope's tasks


class DriverValues:
    """Cache of secret values for one leadership term. A value is evicted when its tasks end."""

    def __init__(self) -> None:
        self._values: dict[str, AssignedSecret] = {}
        self._states: dict[ReuseScope, _ScopeState] = {}
        self._scopes_by_task: dict[str, list[ReuseScope]] = {}

    @property
    def task_ids(self) -> Collection[str]:
        """The ids of the tasks that have or await a value."""
        return self._scopes_by_task.keys()

    @property
    def scopes(self) -> Collection[ReuseScope]:
        """The reuse scopes of the tracked tasks."""
        return self._states.keys()

    def get(self, assigned_id: str) -> AssignedSecret | None:
        """Return a value by its synthetic id."""
        return self._values.get(assigned_id)

    def resolve(self, task: Task, view: View) -> tuple[Task, Sequence[str]]:
        """Return the task rewritten to use synthetic ids, and the ids that still lack a value."""
        ids = {s.id: _format_id(s.id, task.id) for s in _list_plugin_secrets(task, view)}
        if not ids:
            return task, ()
        missing_ids = [id_ for id_ in ids.values() if id_ not in self._values]
        return replace(task, spec=replace_version_ids(task.spec, ids)), missing_ids

    def track(self, task_id: str, view: View) -> Collection[ReuseScope]:
        """Refresh a task's reuse scopes from the store; return the scopes it joined or left."""
        task = view.tasks.get(task_id)
        scopes = {} if task is None else _find_scopes(task, view)
        old_scopes = self._scopes_by_task.pop(task_id, [])
        for scope in old_scopes:
            if scope not in scopes:
                self._leave(scope, task_id)
        if task is not None and scopes:
            self._scopes_by_task[task_id] = [*scopes]
            for scope, secret in scopes.items():
                self._join(scope, secret, task)
        return scopes.keys() ^ old_scopes

    def list_waiting(self, scope: ReuseScope) -> list[str]:
        """Return the ids of the tasks that wait for a value, in queue order."""
        return [*self._states[scope].waiting] if scope in self._states else []

    def postpone(self, scope: ReuseScope, task_id: str) -> None:
        """Move a task to the back of the queue, so that its failed fetch does not block others."""
        if task_id in self.list_waiting(scope):
            waiting = self._states[scope].waiting
            waiting[task_id] = waiting.pop(task_id)

    def put(self, scope: ReuseScope, task_id: str, data: bytes, *, is_reusable: bool) -> list[str]:
        """Store the value that was fetched for a task; return the tasks that now have it."""
        waiting_ids = self.list_waiting(scope)
        recipient_ids = [id_ for id_ in waiting_ids if is_reusable or id_ == task_id]
        for recipient_id in recipient_ids:
            self._assign_value(self._states[scope], recipient_id, data)
        if recipient_ids and is_reusable:
            self._states[scope].reusable = data
        return recipient_ids

    def _join(self, scope: ReuseScope, secret: Secret, task: Task) -> None:
        state = self._states.setdefault(scope, _ScopeState(secret))
        state.task_ids.add(task.id)
        if _format_id(secret.id, task.id) in self._values:
            return
        if not _needs_values(task):
            state.waiting.pop(task.id, None)
        elif state.reusable:
            self._assign_value(state, task.id, state.reusable)
        else:
            state.waiting[task.id] = None

    def _leave(self, scope: ReuseScope, task_id: str) -> None:
        state = self._states[scope]
        state.task_ids.remove(task_id)
        state.waiting.pop(task_id, None)
        self._values.pop(_format_id(scope.secret_id, task_id), None)
        if not state.task_ids:
            del self._states[scope]

    def _assign_value(self, state: _ScopeState, task_id: str, data: bytes) -> None:
        secret, assigned_id = state.secret, _format_id(state.secret.id, task_id)
        state.waiting.pop(task_id, None)
        self._values[assigned_id] = AssignedSecret(
            ID=assigned_id,
            Name=get_original_name(secret),
            Data=data,
            Templating=secret.spec.Templating,
        )


def is_plugin_secret(spec: SecretSpec) -> bool:
    """Return whether the leader must fetch a secret's value from a driver plugin.

    This is the case if no value is stored, and the nodes cannot fetch one themselves.
    """
    return spec.Driver is not None and not spec.Data and not is_leased(spec)


def _format_id(secret_id: str, task_id: str) -> str:
    return f"{secret_id}.{task_id}"


def _list_plugin_secrets(task: Task, view: View) -> list[Secret]:
    container = task.spec.ContainerSpec
    if container is None or not container.Secrets:
        return []
    secrets = (view.secrets.get(reference.SecretID) for reference in container.Secrets)
    return [secret for secret in secrets if secret is not None and is_plugin_secret(secret.spec)]


def _find_scopes(task: Task, view: View) -> dict[ReuseScope, Secret]:
    if not TaskState.ASSIGNED <= task.status.State <= TaskState.RUNNING:
        return {}
    return {
        ReuseScope(secret.id, task.service_id, task.node_id): secret
        for secret in _list_plugin_secrets(task, view)
    }


def _needs_values(task: Task) -> bool:
    """Return whether a task's node may still need to write its secret files.

    A new leader refetches values only for such tasks, as each driver call may create credentials.
    """
    return task.desired_state <= TaskState.COMPLETE and (
        task.status.State < TaskState.RUNNING or is_reloadable(task.service_labels)
    )
