"""Install and upgrade plugins from a registry."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from msgspec.structs import replace

from engine.images.progress import NO_PROGRESS, ProgressOutput
from engine.plugins.content import stage_content
from engine.plugins.core.config import carry_over_values, check_privileges
from engine.plugins.core.record import PluginRecord, normalize_name
from engine.plugins.disk import run_on_disk
from engine.plugins.distribution import pull_content, resolve_plugin
from engine.plugins.env import PluginsEnv, publish_event
from engine.plugins.operations import check_disabled
from skep.api.ids import new_id
from skep.api.references import parse_normalized
from skep.api.types.plugins import PluginPrivilege
from skep.api.types.registry import AuthConfig
from skep.process.tasks import run_to_completion


def choose_name(remote: str, alias: str) -> str:
    """Return the local name of a plugin to install. Errors: InvalidArgument."""
    return normalize_name(alias or str(replace(parse_normalized(remote), digest="")))


async def install(
    env: PluginsEnv,
    remote: str,
    name: str,
    privileges: Sequence[PluginPrivilege],
    auth: AuthConfig | None,
    progress: ProgressOutput = NO_PROGRESS,
    *,
    service_id: str = "",
    variables: Sequence[str] = (),
) -> PluginRecord:
    """Install a plugin that needs no more than `privileges`. It starts out disabled.

    Errors:  InvalidArgument, Conflict, UntrustedImage, and registry errors.
    """
    name = choose_name(remote, name)
    with env.store.reserve(name):
        plugin = await resolve_plugin(env, remote, auth)
        check_privileges(plugin.config, privileges)
        async with stage_content(env.disk) as staged:
            content = await pull_content(env, plugin, staged, auth, progress)
            record = PluginRecord(
                id=new_id(),
                name=name,
                content=content,
                service_id=service_id,
                variables=tuple(variables),
            )
            await run_to_completion(env.store.add(record, staged))
    publish_event(env, record, "pull")
    return record


async def upgrade(
    env: PluginsEnv,
    ref: str,
    remote: str,
    privileges: Sequence[PluginPrivilege],
    auth: AuthConfig | None,
    progress: ProgressOutput = NO_PROGRESS,
) -> PluginRecord:
    """Replace a disabled plugin's content; keep its id, name, settings and propagated mount.

    Errors:  NotFound, and the errors of `install`. On error, the plugin is unchanged.
    """
    record = env.store.resolve(ref)
    check_disabled(record, "upgrade")
    plugin = await resolve_plugin(env, remote or record.content.reference, auth)
    check_privileges(plugin.config, privileges)
    async with stage_content(env.disk) as staged:
        content = await pull_content(env, plugin, staged, auth, progress)
        async with env.store.lock(record.id) as record:
            check_disabled(record, "upgrade")
            values = carry_over_values(record.values, record.config, content.config)
            upgraded = replace(record, content=content, values=values)
            await run_to_completion(_commit_upgrade(env, upgraded, staged))
    for name in sorted(record.values.keys() - values.keys()):
        progress.report_message(f"Warning: {name} is no longer settable, so its value is dropped")
    publish_event(env, upgraded, "pull")
    return upgraded


async def _commit_upgrade(env: PluginsEnv, record: PluginRecord, staged: Path) -> None:
    # A failure leaves both versions on disk; startup then deletes the unreferenced version.
    await run_on_disk(env.disk.add_content, record, staged)
    await env.store.put(record)
    await run_on_disk(env.disk.delete_unused_content, record)
