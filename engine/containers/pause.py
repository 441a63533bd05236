"""Freeze and resume a container's processes, for `docker pause` and `docker unpause`."""

from __future__ import annotations

from msgspec.structs import replace

from engine.containers.core.container_state import LifecycleEvent, apply_event
from engine.containers.env import ContainersEnv
from engine.containers.events import publish_event
from engine.containers.teardown import get_runtime
from engine.rootless.core import limits as rootless_limits


async def pause(env: ContainersEnv, ref: str) -> None:
    """Pause a container. Errors: NoSuchContainer, Conflict (not running, paused), RuntimeFailed."""
    record = env.store.resolve(ref)
    async with env.tracker.get_or_create(record.id).lock:
        record = env.store.get(record.id)
        state = apply_event(record.state, LifecycleEvent.PAUSE, record.id)
        if not env.kernel.features().has_cgroups:
            raise rootless_limits.NoCgroups(
                "pausing a container, as `docker commit` does without --pause=false,"
            )
        await env.runtime.pause(get_runtime(env, record.runtime), record.id)
        record = replace(record, state=state)
        await env.store.put(record)
        publish_event(env, record, "pause")


async def unpause(env: ContainersEnv, ref: str) -> None:
    """Resume a container. Errors: NoSuchContainer, Conflict (it is not paused), RuntimeFailed."""
    record = env.store.resolve(ref)
    async with env.tracker.get_or_create(record.id).lock:
        record = env.store.get(record.id)
        state = apply_event(record.state, LifecycleEvent.UNPAUSE, record.id)
        await env.runtime.resume(get_runtime(env, record.runtime), record.id)
        record = replace(record, state=state)
        await env.store.put(record)
        publish_event(env, record, "unpause")
