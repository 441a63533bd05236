"""Restart a container, for `docker restart`: stop it if it is running, then start it."""

from __future__ import annotations

from engine.containers.env import ContainersEnv
from engine.containers.events import publish_event
from engine.containers.start import start
from engine.containers.stop import stop
from skep.api.errors import NotModified


async def restart(
    env: ContainersEnv, ref: str, *, timeout_s: int | None = None, signal: str = ""
) -> None:
    """Stop the container and start it again; AutoRemove does not apply to this stop.

    Errors:  as `stop` and `start`.
    """
    record = env.store.resolve(ref)
    live = env.live.get_or_create(record.id)
    live.skip_auto_remove = True
    try:
        await stop(env, record.id, timeout_s=timeout_s, signal=signal)
    except NotModified:
        pass  # the container was already stopped
    finally:
        live.skip_auto_remove = False
    await start(env, record.id)
    publish_event(env, env.store.get(record.id), "restart")
