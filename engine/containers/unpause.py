"""Resume a paused container."""

from __future__ import annotations

from msgspec.structs import replace

from engine.containers.env import ContainersEnv
from engine.containers.events import publish_event
from engine.containers.teardown import runtime_of
from engine.core.containers.container_state import LifecycleEvent, apply_event


async def unpause(env: ContainersEnv, ref: str) -> None:
    """Resume a container. Errors: NoSuchContainer, Conflict (it is not paused), RuntimeFailed."""
    record = env.store.resolve(ref)
    async with env.live.of(record.id).lock:
        record = env.store.get(record.id)
        state = apply_event(record.state, LifecycleEvent.UNPAUSE, record.id)
        await env.runtime.resume(runtime_of(env, record.runtime), record.id)
        record = replace(record, state=state)
        await env.store.put(record)
        publish_event(env, record, "unpause")
