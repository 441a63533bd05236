"""Reconcile a node's plugin with its service's spec. Each step is idempotent."""

from __future__ import annotations

from contextlib import suppress

import structlog

from engine.plugins.configure import configure
from engine.plugins.core.config import check_privileges
from engine.plugins.core.record import PluginRecord
from engine.plugins.enable import disable, enable
from engine.plugins.env import PluginsEnv
from engine.plugins.install import upgrade
from engine.plugins.pull import resolve_plugin
from skep.api.errors import SkepError
from skep.api.references import parse_normalized
from skep.api.types.plugins import PluginPrivilege
from skep.api.types.registry import AuthConfig
from skep.api.types.tasks import PluginSpec
from skep.process.tasks import run_to_completion
from skep.registry.core.digest import digest_of

log = structlog.get_logger(__name__)


def list_granted_privileges(spec: PluginSpec) -> list[PluginPrivilege]:
    """Return a service's privileges in the engine's form."""
    return [PluginPrivilege(p.name, p.description, p.value) for p in spec.privileges]


async def reconcile(
    env: PluginsEnv, record: PluginRecord, spec: PluginSpec, auth: AuthConfig | None
) -> None:
    """Upgrade, configure, and enable or disable a plugin.

    A restart breaks the plugin's mounts, so it happens only if the content or a variable changes.
    """
    is_outdated = await _is_outdated(env, record, spec, auth)
    if is_outdated or record.variables != tuple(spec.env):
        try:
            await _set_enabled(env, record, is_enabled=False, force=True)
            if is_outdated:
                await upgrade(env, record.id, spec.remote, list_granted_privileges(spec), auth)
            await configure(env, record.id, variables=spec.env)
        except BaseException:
            with suppress(SkepError):  # report the first error
                await run_to_completion(_set_enabled(env, record, is_enabled=record.is_enabled))
            raise
    await _set_enabled(env, record, is_enabled=not spec.disabled)


async def _is_outdated(
    env: PluginsEnv, record: PluginRecord, spec: PluginSpec, auth: AuthConfig | None
) -> bool:
    """Return whether the registry has a different version; check privileges and trust first."""
    privileges = list_granted_privileges(spec)
    try:
        plugin = await resolve_plugin(env, spec.remote, auth)
    except SkepError as error:
        if record.content.reference != str(parse_normalized(spec.remote).with_default_tag()):
            raise
        log.warning("task.plugin_not_refreshed", plugin=record.name, error=error.message)
        check_privileges(record.config, privileges)
        return False
    check_privileges(plugin.config, privileges)
    if digest_of(plugin.manifest_document) == record.content.manifest_digest:
        return False
    await env.check_trust(plugin.reference, plugin.digest, auth)
    return True


async def _set_enabled(
    env: PluginsEnv, record: PluginRecord, *, is_enabled: bool, force: bool = False
) -> None:
    if env.store.resolve(record.id).is_enabled != is_enabled:
        await (enable(env, record.id) if is_enabled else disable(env, record.id, force=force))
