"""List, inspect, configure, enable, disable and remove managed plugins.

A plugin is recorded as enabled only after it has started, and as disabled before it is stopped.
If either operation is interrupted, the next daemon sees a disabled plugin and stops its process.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from engine.plugins.core.config import parse_assignments, resolve_settings
from engine.plugins.core.record import PluginRecord
from engine.plugins.env import PluginsEnv, publish_event
from engine.plugins.supervise import start_supervisor, stop_best_effort, wait_until_listening
from skep.api.errors import Conflict, Internal, InvalidArgument, SkepError
from skep.api.filters import Filters
from skep.api.types.plugins import PluginInspect
from skep.process.tasks import cancel, run_to_completion, wait_first

_START_TIMEOUT_S: Final = 30.0
_MAX_CONSUMERS_SHOWN: Final = 5


def list_plugins(env: PluginsEnv, filters: Filters) -> list[PluginInspect]:
    """Return the managed plugins that pass the filters. Errors: InvalidFilter."""
    filters.check({"capability", "enabled", "enable"})  # the API reference says `enable`
    states = {filters.flag("enabled"), filters.flag("enable")} - {None}
    capabilities = {capability.lower() for capability in filters.get("capability", ())}
    return [
        to_api(record)
        for record in env.store.all()
        if states <= {record.is_enabled}
        and (not capabilities or capabilities.intersection(record.capabilities))
    ]


def to_api(record: PluginRecord) -> PluginInspect:
    """Return a plugin as the API shows it."""
    return PluginInspect(
        Id=record.id,
        Name=record.name,
        Enabled=record.is_enabled,
        Settings=resolve_settings(record),
        PluginReference=record.content.reference,
        Config=record.config,
    )


async def configure(
    env: PluginsEnv,
    ref: str,
    assignments: Sequence[str] = (),
    *,
    variables: Sequence[str] | None = None,
) -> None:
    """Apply `docker plugin set` atomically. `variables` replaces a plugin service's variables.

    Errors:  NotFound, Conflict, InvalidArgument.
    """
    async with env.store.lock(ref) as record:
        check_disabled(record, "configure")
        changed = replace(
            record,
            values=record.values | parse_assignments(record.config, assignments),
            variables=record.variables if variables is None else tuple(variables),
        )
        await run_to_completion(env.store.put(changed))


async def enable(env: PluginsEnv, ref: str, timeout_s: float = 0) -> None:
    """Start a plugin, and wait until it listens. Errors: NotFound, Conflict, Internal."""
    if timeout_s < 0:
        raise InvalidArgument("the timeout cannot be negative")
    async with env.store.lock(ref) as record:
        if record.is_enabled:
            raise Conflict(f"plugin {record.name} is already enabled")
        try:
            await _start(env, record, timeout_s or _START_TIMEOUT_S)
            await run_to_completion(_commit_enabled(env, replace(record, is_enabled=True)))
        except SkepError as error:
            raise Internal(f"cannot enable plugin {record.name}: {error.message}") from error
        finally:
            if record.id not in env.supervisors:
                await run_to_completion(stop_best_effort(env, record))


async def disable(env: PluginsEnv, ref: str, *, force: bool = False) -> None:
    """Stop a plugin. Errors: NotFound, Conflict."""
    async with env.store.lock(ref) as record:
        if not record.is_enabled:
            raise Conflict(f"plugin {record.name} is already disabled")
        check_unused(env, record, force=force)
        await run_to_completion(disable_locked(env, record))


async def disable_locked(env: PluginsEnv, record: PluginRecord) -> None:
    """Disable an enabled plugin whose lock the caller holds."""
    await env.store.put(replace(record, is_enabled=False))
    await cancel(env.supervisors.pop(record.id))
    try:
        await env.runner.stop(record)
    finally:
        publish_event(env, record, "disable")


def check_unused(env: PluginsEnv, record: PluginRecord, *, force: bool) -> None:
    """Refuse to disable or remove a plugin that is in use. Errors: Conflict."""
    if record.is_enabled and record.aliases & set(env.settings.current.authorization_plugins):
        raise Conflict(
            f"plugin {record.name} is in use: without it, the daemon would refuse every request. "
            "Remove it from authorization-plugins first, and reload the daemon"
        )
    if not force and (consumers := env.list_consumers(record.aliases)):
        rest = " and others" if len(consumers) > _MAX_CONSUMERS_SHOWN else ""
        shown = ", ".join(consumers[:_MAX_CONSUMERS_SHOWN])
        raise Conflict(f"plugin {record.name} is in use by {shown}{rest}")


def check_disabled(record: PluginRecord, action: str) -> None:
    """Refuse to change a running plugin. Errors: Conflict."""
    if record.is_enabled:
        raise Conflict(f"plugin {record.name} is enabled: disable it before you {action} it")


async def _start(env: PluginsEnv, record: PluginRecord, timeout_s: float) -> None:
    await run_to_completion(env.runner.start(record))
    listening = wait_until_listening(env, record, timeout_s)
    if problem := await wait_first(env.runner.wait(record), listening):
        raise Internal(problem)


async def _commit_enabled(env: PluginsEnv, record: PluginRecord) -> None:
    await env.store.put(record)
    start_supervisor(env, record)
    publish_event(env, record, "enable")


async def remove(env: PluginsEnv, ref: str, *, force: bool = False) -> PluginRecord:
    """Delete a plugin and its local files; return its last record. Errors: NotFound, Conflict."""
    async with env.store.lock(ref) as record:
        check_unused(env, record, force=force)
        if not force:
            check_disabled(record, "remove")
        await run_to_completion(_remove(env, record))
        return record


async def _remove(env: PluginsEnv, record: PluginRecord) -> None:
    if record.is_enabled:
        await disable_locked(env, record)
    else:
        await env.runner.stop(record)  # an earlier stop may have failed
    await env.store.remove(record)
    publish_event(env, record, "remove")
