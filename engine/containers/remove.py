"""Remove a container."""

from __future__ import annotations

from msgspec.structs import replace

from api.errors import Conflict, SkepError
from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from engine.containers.removal import delete_files, unregister
from engine.containers.stop import terminate
from engine.core.containers.container_state import LifecycleEvent, apply_event, transition_error
from engine.core.containers.signals import KILL

_KILL_WAIT_S = 10


class CannotRemove(Conflict):
    """The container's state does not permit a removal."""

    def __init__(self, name: str, why: str) -> None:
        super().__init__(f'cannot remove container "/{name}": {why}')


async def remove(
    env: ContainersEnv, ref: str, *, force: bool = False, volumes: bool = False
) -> None:
    """Remove a container, killing it first with `force`, its anonymous volumes with `volumes`.

    Errors:  NoSuchContainer, CannotRemove, Internal (which leaves a dead container).
    """
    record = env.store.resolve(ref)
    if record.state.is_running:
        if not force:
            why = transition_error(record.state.status, LifecycleEvent.REMOVE, record.id).message
            raise CannotRemove(record.name, why)
        await terminate(env, record, KILL, _KILL_WAIT_S)
    async with env.live.of(record.id).lock:
        found = env.store.find(record.id)
        if found is None:
            return  # AutoRemove was faster
        try:
            gone = await unregister(env, found, volumes=volumes)
        except Conflict as error:
            raise CannotRemove(found.name, error.message) from error
        await _erase_or_bury(env, gone)


async def _erase_or_bury(env: ContainersEnv, record: ContainerRecord) -> None:
    try:
        await delete_files(env, record)
    except SkepError as error:
        state = apply_event(
            record.state, LifecycleEvent.REMOVE_FAILED, record.id, error=error.message
        )
        env.store.reserve_name(record.name, record.id)
        await env.store.put(replace(record, state=state))
        raise
