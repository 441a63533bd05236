"""Build the OCI process of an exec: user, environment, capabilities and working directory."""

from __future__ import annotations

from engine.containers.env import ContainersEnv
from engine.containers.exec_instance import ExecInstance
from engine.containers.oci_spec import lookup_user
from engine.containers.record import ContainerRecord
from engine.containers.secret_env import list_secret_names, read_secret_env
from engine.containers.teardown import get_runtime
from engine.core.containers.container_state import NotRunning
from engine.core.runtime.oci_spec import Namespaces, SpecInput, build_exec_process
from engine.core.runtime.users import ProcessUser
from engine.ports.runtime import ExecSpec


async def prepare_process(
    env: ContainersEnv,
    record: ContainerRecord,
    instance: ExecInstance,
    console_size: tuple[int, int] | None,
) -> ExecSpec:
    """Write an exec's process.json to its directory, and return the spec for the monitor.

    Names of users and groups are looked up in the container's current files.
    Errors:  InvalidArgument (user, working directory), NotRunning if the container just exited.
    """
    if env.live.get_or_create(record.id).monitored is None:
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
