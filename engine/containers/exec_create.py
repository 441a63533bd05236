"""Create an exec instance in a running container, and build its OCI process."""

from __future__ import annotations

from engine.containers.core.container_state import NotRunning, Status
from engine.containers.core.detach_keys import parse_detach_keys
from engine.containers.env import ContainersEnv
from engine.containers.events import publish_event
from engine.containers.exec_instance import ExecInstance, put_instance
from engine.containers.oci_spec import lookup_user
from engine.containers.record import ContainerRecord
from engine.containers.secret_env import list_secret_names, read_secret_env
from engine.containers.teardown import get_runtime
from engine.runtime.core.oci_spec import Namespaces, SpecInput, build_exec_process
from engine.runtime.core.users import ProcessUser
from engine.runtime.ports.runtime import ExecSpec
from skep.api.errors import Conflict, InvalidArgument
from skep.api.ids import new_exec_id
from skep.api.types.exec import ExecCreateRequest


async def exec_create(env: ContainersEnv, ref: str, request: ExecCreateRequest) -> str:
    """Create an exec instance without starting it, and return its id.

    Errors:  NoSuchContainer, NotRunning; Conflict if the container is paused or restarting;
             InvalidArgument for an empty command or an invalid environment, detach keys or user.
    """
    if not request.Cmd:
        raise InvalidArgument("No exec command specified")
    parse_detach_keys(request.DetachKeys)
    check_env_variables(request.Env or [])
    record = env.store.resolve(ref)
    check_can_exec(record)
    if request.User:
        await resolve_exec_user(env, record, request.User)
        record = env.store.get(record.id)
        check_can_exec(record)
    exec_id = new_exec_id(record.id)
    instance = put_instance(env, ExecInstance(id=exec_id, container_id=record.id, request=request))
    publish_exec_event(env, record, instance, f"exec_create: {' '.join(instance.command)}")
    return instance.id


def check_can_exec(record: ContainerRecord) -> None:
    """Raise NotRunning or Conflict unless the container can run a command."""
    match record.state.status:
        case Status.RUNNING:
            return
        case Status.PAUSED:
            raise Conflict(f"container {record.id} is paused, unpause the container before exec")
        case Status.RESTARTING:
            raise Conflict(
                f"container {record.id} is restarting, wait until the container is running"
            )
        case _:
            raise NotRunning(record.id)


def check_env_variables(variables: list[str]) -> None:
    """Raise InvalidArgument for an environment variable without a name."""
    for variable in variables:
        if not variable or variable.startswith("="):
            raise InvalidArgument(f"invalid environment variable: {variable}")
        if "\0" in variable:
            raise InvalidArgument("invalid environment variable: contains a NUL character")


def publish_exec_event(
    env: ContainersEnv,
    record: ContainerRecord,
    instance: ExecInstance,
    action: str,
    **attributes: str,
) -> None:
    """Publish a container event with the exec's id as `execID`."""
    publish_event(env, record, action, execID=instance.id, **attributes)


async def prepare_process(
    env: ContainersEnv,
    record: ContainerRecord,
    instance: ExecInstance,
    console_size: tuple[int, int] | None,
) -> ExecSpec:
    """Write an exec's process.json to its directory, and return the spec for the monitor.

    User and group names are resolved using the container's current /etc/passwd and /etc/group.
    Errors:  InvalidArgument for an invalid user or working directory;
             NotRunning if the container has just exited.
    """
    if env.tracker.get_or_create(record.id).monitored is None:
        raise NotRunning(record.id)
    request = instance.request
    user = await resolve_exec_user(env, record, request.User or record.config.User)
    process = build_exec_process(
        container=_build_spec_input(env, record, user),
        command=instance.command,
        user=user,
        env=[*await read_secret_env(env, record), *(request.Env or [])],
        cwd=request.WorkingDir,
        tty=request.Tty,
        privileged=request.Privileged,
        console_size=console_size,
    )
    directory = await env.bundles.write_exec(
        record.id, instance.id, process, has_secrets=bool(list_secret_names(record))
    )
    return ExecSpec(
        container_id=record.id,
        exec_id=instance.id,
        directory=directory,
        runtime=get_runtime(env, record.runtime),
        tty=request.Tty,
        stdin=request.AttachStdin,
    )


async def resolve_exec_user(env: ContainersEnv, record: ContainerRecord, spec: str) -> ProcessUser:
    """Look up "user:group" in a running container. Errors: InvalidArgument."""
    root = env.images.snapshotter.root(record.id)
    return await lookup_user(env, root, spec, record.host_config.GroupAdd)


def _build_spec_input(env: ContainersEnv, record: ContainerRecord, user: ProcessUser) -> SpecInput:
    """Return the settings that an exec inherits from its container."""
    settings = env.settings.current
    return SpecInput(
        container_id=record.id,
        config=record.config,
        host_config=record.host_config,
        path=record.path,
        args=record.args,
        rootfs=str(env.images.snapshotter.root(record.id)),
        user=user,
        hostname=record.config.Hostname,
        features=env.kernel.features(),
        namespaces=Namespaces(),
        cgroups_path="",
        apparmor_profile=record.apparmor_profile,
        process_label=record.process_label if env.selinux else "",
        default_ulimits=settings.default_ulimits,
        no_new_privileges=settings.no_new_privileges,
    )
