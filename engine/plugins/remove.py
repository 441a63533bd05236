"""Remove a plugin."""

from __future__ import annotations

from engine.plugins.core.record import PluginRecord
from engine.plugins.enable import check_disabled, check_unused, disable_locked
from engine.plugins.env import PluginsEnv, publish_event
from skep.process.tasks import run_to_completion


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
