"""Remove a container, for `docker rm`."""

from __future__ import annotations

from msgspec.structs import replace

from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from engine.containers.removal import delete_files, unregister
from engine.containers.stop import terminate
from engine.core.containers.container_state import LifecycleEvent, apply_event, transition_error
from skep.api.errors import Conflict, SkepError
from skep.api.signals import KILL

_KILL_TIMEOUT_S = 10


class CannotRemove(Conflict):
    """The container's state does not permit a removal."""

    def __init__(self, name: str, reason: str) -> None:
        super().__init__(f'cannot remove container "/{name}": {reason}')


async def remove(
    env: ContainersEnv, ref: str, *, force: bool = False, volumes: bool = False
) -> None:
    """Remove a container. `force` kills it first; `volumes` also removes its anonymous volumes.

    Errors:  NoSuchContainer, CannotRemove, Internal (which leaves a dead container).
    """
    record = env.store.resolve(ref)
    if record.state.is_running:
        if not force:
            reason = transition_error(record.state.status, LifecycleEvent.REMOVE, record.id).message
            raise CannotRemove(record.name, reason)
        await terminate(env, record, KILL, _KILL_TIMEOUT_S)
    live = env.live.get_or_create(record.id)
    async with live.lock:
        if current := env.store.find(record.id):  # unless AutoRemove has removed the container
            try:
                unregistered = await unregister(env, current, volumes=volumes)
            except Conflict as error:
                raise CannotRemove(current.name, error.message) from error
            await _delete_or_mark_dead(env, unregistered)
    await env.networks.drivers.wait_for_release(record.id, live.teardown)


async def _delete_or_mark_dead(env: ContainersEnv, record: ContainerRecord) -> None:
    try:
        await delete_files(env, record)
    except SkepError as error:
        state = apply_event(
            record.state, LifecycleEvent.REMOVE_FAILED, record.id, error=error.message
        )
        env.store.reserve_name(record.name, record.id)
        await env.store.put(replace(record, state=state))
        raise
