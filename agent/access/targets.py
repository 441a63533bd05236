"""Find the owner of the object that a request to a daemon names."""

from __future__ import annotations

from api.access.request import AccessRequest, OwnedObject
from engine.containers.exec_instance import get_instance
from engine.wiring import Engine


def find_owner(engine: Engine, request: AccessRequest) -> OwnedObject:
    """Return the object that a request's path names. Errors: NotFound, AmbiguousPrefix."""
    env, ref = engine.containers, request.target
    match request.operation.path.split("/")[1]:
        case "containers" if ref:
            recent = env.live.recent_exits.find(ref)
            record = recent.record if recent else env.store.resolve(ref)
            return OwnedObject(record.stack, record.id, name=record.name)
        case "exec":
            record = env.store.get(get_instance(env, ref).container_id)
            return OwnedObject(record.stack, name=record.name)
        case "volumes" if volume := env.volumes.store.find(ref):
            return OwnedObject(volume.stack, name=volume.name)
        case "networks" if network := env.networks.store.find(ref):
            return OwnedObject(network.stack, name=network.name)
        case "plugins" if (plugins := engine.plugins.loaded_env) and ref:
            plugin = plugins.store.resolve(ref)
            return OwnedObject("", plugin.id, plugin.name if plugin.id.startswith(ref) else ref)
        case _:
            return OwnedObject("")
