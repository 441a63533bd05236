"""Keep enabled plugins running: after a crash, a daemon restart and a reboot."""

from __future__ import annotations

import asyncio
from typing import Final

import structlog

from engine.plugins.core.record import PluginRecord
from engine.plugins.env import PluginsEnv
from skep.api.errors import SkepError
from skep.process.backoff import Backoff
from skep.process.tasks import cancel, run_to_completion

log = structlog.get_logger(__name__)

_BACKOFF: Final = Backoff(0.1, 30.0)
_STABLE_AFTER_S: Final = 10.0
_STARTUP_WAIT_S: Final = 5.0
_POLL_INTERVAL_S: Final = 0.02


async def restore(env: PluginsEnv) -> None:
    """Adopt or start the enabled plugins, and stop the others. Plugin errors are only logged."""
    await env.store.load()
    await asyncio.gather(*(_restore_plugin(env, record) for record in env.store.all()))


async def shut_down(env: PluginsEnv) -> None:
    """Stop the supervisors. Without `live-restore`, also stop the plugins, which stay enabled."""
    await cancel(*env.supervisors.values())
    if not env.settings.current.live_restore:
        await asyncio.gather(*(stop_best_effort(env, record) for record in env.store.all()))


def start_supervisor(env: PluginsEnv, record: PluginRecord) -> None:
    """Start a background task that restarts the plugin whenever it exits."""
    env.supervisors[record.id] = asyncio.create_task(
        _supervise(env, record), name=f"plugin:{record.id}"
    )


async def wait_until_listening(env: PluginsEnv, record: PluginRecord, timeout_s: float) -> str:
    """Wait for a plugin's socket; return "" on success, or an error message on timeout."""
    deadline_s = env.clock.now_s() + timeout_s
    while not env.runner.is_listening(record):
        if env.clock.now_s() >= deadline_s:
            socket = f"/run/docker/plugins/{record.config.Interface.Socket}"
            log_path = env.disk.locate(record).log
            return f"it did not listen on {socket} within {timeout_s:g} s; see {log_path}"
        await env.clock.sleep(_POLL_INTERVAL_S)
    return ""


async def stop_best_effort(env: PluginsEnv, record: PluginRecord) -> None:
    """Stop a plugin's process. A failure is logged, and the next daemon tries again."""
    try:
        await env.runner.stop(record)
    except SkepError as error:
        log.warning("plugin.stop_failed", plugin=record.name, reason=error.message)


async def _restore_plugin(env: PluginsEnv, record: PluginRecord) -> None:
    if not record.is_enabled:
        await stop_best_effort(env, record)  # `enable` or `disable` may have been interrupted
        return
    start_supervisor(env, record)
    if problem := await wait_until_listening(env, record, _STARTUP_WAIT_S):
        log.warning("plugin.not_ready", plugin=record.name, reason=problem)


async def _supervise(env: PluginsEnv, record: PluginRecord) -> None:
    failures = 0
    while True:
        started_s = env.clock.now_s()
        try:
            if not env.runner.is_running(record):
                await run_to_completion(env.runner.start(record))
            reason = await env.runner.wait(record)
        except (SkepError, OSError) as error:
            reason = str(error)
        failures = 1 if env.clock.now_s() - started_s > _STABLE_AFTER_S else failures + 1
        delay_s = _BACKOFF.delay_s(failures, 0)
        log.warning("plugin.restarting", plugin=record.name, reason=reason, delay_s=delay_s)
        await env.clock.sleep(delay_s)
