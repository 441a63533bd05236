"""One-off tasks (`skep run`): derive a task from its service, describe, stop and delete it."""

from __future__ import annotations

from typing import Final
from zlib import crc32

from msgspec.structs import replace

from manager.dispatcher.core.member_names import get_container_id
from manager.orchestrator.drain.core.lifecycle import is_moving_tasks
from manager.runs.core.placement import TaskLocation
from manager.state.core.query import View
from manager.state.objects.node import Node
from manager.state.objects.service import Service
from manager.state.objects.task import OneOff, Task
from manager.state.queries.cluster_network import find_network
from manager.state.queries.node_status import is_up, may_keep_tasks
from skep.api.errors import Conflict, InvalidArgument
from skep.api.labels.table.http import HTTP
from skep.api.labels.table.secrets import SECRET_VARIABLE
from skep.api.labels.table.services import STATEFUL
from skep.api.types.cluster.runs import ONE_OFF_LABEL, UNKNOWN_OUTCOME, OneOffRequest, RunTask
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.containers import HealthConfig
from skep.api.types.objects import Driver
from skep.api.types.tasks import RestartCondition, RestartPolicy, TaskSpec, TaskState, TaskStatus
from skep.process.times import to_api_time

# These labels are meant for the service's replicas. They are stripped from a one-off task, because
# they would route requests to it, make it wait for a port, or pin its slot to a node.
_REPLICA_LABELS: Final = (HTTP.prefix, STATEFUL.name, "traefik.")
# Disable logging: the output may be a database dump or a secret, meant only for the client.
_NONE_LOG_DRIVER: Final = Driver(Name="none")
_RELEASES_WITHOUT_STDIN_EOF: Final = ("0.1.", "0.2.", "0.3.")


def check_request(request: OneOffRequest) -> None:
    """Reject a request that cannot run. Errors: InvalidArgument."""
    if not request.Cmd and not any(request.Entrypoint):
        # The service's own command would start a second server on the same data.
        raise InvalidArgument("a one-off task needs a command")
    if any(not entry.partition("=")[0] or "=" not in entry for entry in request.Env):
        raise InvalidArgument("each variable must have the form NAME=VALUE")
    if request.WorkingDir and not request.WorkingDir.startswith("/"):
        raise InvalidArgument(f"the working directory {request.WorkingDir!r} is not absolute")
    strings = (*request.Cmd, *request.Entrypoint, *request.Env, request.User, request.WorkingDir)
    if any("\0" in word for word in strings):
        raise InvalidArgument("the command or a variable contains a NUL character")
    if max(request.ConsoleSize or (0,)) > 0xFFFF:
        raise InvalidArgument("a terminal has at most 65535 rows and columns")


def check_node(task: Task, node: Node) -> None:
    """Reject piped input if the node's release never closes stdin. Errors: Conflict."""
    container, version = task.spec.ContainerSpec, node.description.Engine.EngineVersion
    is_piped = container is not None and container.OpenStdin and not container.TTY
    if is_piped and version.startswith(_RELEASES_WITHOUT_STDIN_EOF):
        raise Conflict(
            f"node {node.display_name} runs Skep {version}, which cannot pipe input to a task: "
            "upgrade it, or add `< /dev/null`"
        )


def build_one_off(
    service: Service, request: OneOffRequest, location: TaskLocation, task_id: str, now_ns: int
) -> Task:
    """Return a new task, which its node prepares but does not start yet."""
    return Task(
        id=task_id,
        spec=_build_spec(service, request),
        # Use a unique negative version, because the scheduler caches requirements by version.
        spec_version=-1 - crc32(task_id.encode()),
        service_id=service.id,
        service_name=service.spec.Name,
        service_labels=_build_labels(service, request) | location.labels,
        slot=location.slot,
        node_id=location.node_id,
        desired_state=TaskState.READY,
        status=TaskStatus(Timestamp=to_api_time(now_ns), State=TaskState.NEW, Message="created"),
        log_driver=_NONE_LOG_DRIVER,
        one_off=OneOff(),
    )


def describe_task(view: View, task: Task) -> RunTask:
    """Return a task's state, and its exit code or the reason why it has none."""
    node, container = view.nodes.get(task.node_id), task.spec.ContainerSpec
    state, exit_code, error = task.status.State, get_exit_code(task), task.status.Err
    if exit_code is None and task.one_off is not None and task.one_off.stop_reason:
        # Report the task as shut down, since a lost node never reports its exit.
        state, error = max(state, TaskState.SHUTDOWN), task.one_off.stop_reason
    return RunTask(
        ID=task.id,
        Name=task.name,
        Node="" if node is None else node.display_name,
        State=state,
        ContainerID=get_container_id(task),
        Tty=container is not None and container.TTY,
        ExitCode=exit_code,
        Err=error,
    )


def _build_spec(service: Service, request: OneOffRequest) -> TaskSpec:
    template = service.spec.TaskTemplate
    assert template.ContainerSpec is not None
    placement, resources = template.Placement, template.Resources
    if resources is not None and resources.Reservations is not None:
        # Drop CPU and memory reservations. They would keep this task off a full node, or keep the
        # service's next task off its node.
        reservations = replace(resources.Reservations, NanoCPUs=0, MemoryBytes=0)
        resources = replace(resources, Reservations=reservations)
    return replace(
        template,
        ContainerSpec=_build_container(template.ContainerSpec, request),
        Resources=resources,
        RestartPolicy=RestartPolicy(Condition=RestartCondition.NONE.value),
        Placement=placement and replace(placement, MaxReplicas=0),
        Networks=[
            replace(network, Aliases=[]) for network in template.Networks or service.spec.Networks
        ],
        LogDriver=_NONE_LOG_DRIVER,
    )


def _build_container(container: ContainerSpec, request: OneOffRequest) -> ContainerSpec:
    overrides = dict(entry.split("=", 1) for entry in request.Env)
    inherited_env = [entry for entry in container.Env if entry.partition("=")[0] not in overrides]
    return replace(
        container,
        Command=request.Entrypoint or container.Command,
        Args=request.Cmd,
        Env=[
            *inherited_env,
            *(_escape_template(f"{name}={value}") for name, value in overrides.items()),
        ],
        User=request.User or container.User,
        Dir=request.WorkingDir or container.Dir,
        TTY=request.Tty,
        OpenStdin=request.OpenStdin,
        Healthcheck=HealthConfig(Test=["NONE"]),
        # Strip routing labels, so that reverse proxies do not discover the container.
        Labels={k: v for k, v in container.Labels.items() if not k.startswith(_REPLICA_LABELS)},
    )


def _escape_template(text: str) -> str:
    """Escape Go template delimiters, so that the text is taken literally."""
    return text.replace("{{", '{{"{{"}}')


def _build_labels(service: Service, request: OneOffRequest) -> dict[str, str]:
    overridden = {SECRET_VARIABLE.prefix + entry.partition("=")[0] for entry in request.Env}
    labels = {
        key: value
        for key, value in service.spec.Labels.items()
        if not key.startswith(_REPLICA_LABELS) and key not in overridden
    }
    labels[ONE_OFF_LABEL] = ",".join(map(str, request.ConsoleSize or ()))
    return labels


def get_exit_code(task: Task) -> int | None:
    """Return the exit code of a task whose command has exited on its own; otherwise None."""
    container = task.status.ContainerStatus
    if task.status.State is TaskState.COMPLETE:
        return 0
    if task.status.State is TaskState.FAILED and container is not None:
        return container.ExitCode or None  # 0 means that the container never started
    return None


def clean_up(view: View, task: Task, *, is_abandoned: bool) -> Task | None:
    """Return a one-off task with its desired state updated; None if it should be deleted.

    A task that the managers have stopped is kept until its client is gone, so that the client can
    still read the stop reason.
    """
    if is_abandoned or task.desired_state is TaskState.REMOVE:
        return None if _may_delete(view, task) else replace(task, desired_state=TaskState.REMOVE)
    is_live = task.desired_state <= TaskState.COMPLETE and task.status.State <= TaskState.RUNNING
    if is_live and (reason := _find_stop_reason(view, task)):
        one_off = replace(task.one_off or OneOff(), stop_reason=reason)
        return replace(task, desired_state=TaskState.SHUTDOWN, one_off=one_off)
    return task


def has_lost_owner(view: View, task: Task, *, has_lease: bool) -> bool:
    """Return whether a one-off task has lost its client, or the restore that it works for."""
    if task.one_off is None or not task.one_off.operation_id:
        return not has_lease
    operation = view.volume_operations.get(task.one_off.operation_id)
    return operation is None or not operation.is_active


def _may_delete(view: View, task: Task) -> bool:
    """Return whether a task can be deleted without waiting for a status report from its node.

    A node that is down removes the container when it reconnects, so its tasks are deleted at once
    unless they use cluster volumes.
    """
    if not TaskState.ASSIGNED <= task.status.State <= TaskState.RUNNING:
        return True
    return not is_up(view.nodes.get(task.node_id)) and not task.volumes


def _find_stop_reason(view: View, task: Task) -> str:
    service = view.services.get(task.service_id)
    if service is None or service.is_removed:
        return f"service {task.service_name} was removed"
    if any(find_network(view, network.network_id) is None for network in task.networks):
        return "one of its networks was removed"
    if task.status.State < TaskState.ASSIGNED:
        return ""
    node = view.nodes.get(task.node_id)
    outcome = f": {UNKNOWN_OUTCOME}" if task.desired_state is TaskState.COMPLETE else ""
    if node is None:
        return f"its node has left the swarm{outcome}"
    if not is_up(node):
        return f"node {node.display_name} is down{outcome}"
    may_finish = is_moving_tasks(node) and node.drain is not None and node.drain.waits_for_jobs
    return "" if may_keep_tasks(node) or may_finish else f"node {node.display_name} was drained"
