"""Find the stack that owns the target of a daemon API request, for authorization."""

from __future__ import annotations

from engine.containers.exec_instance import get_instance
from engine.images.access.views import restrict_images
from engine.wiring import Engine
from skep.api.access.request import AccessRequest, OwnedObject
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import NotFound

_SHAREABLE_KINDS = ("image", "network", "volume")


def find_owner(engine: Engine, request: AccessRequest) -> OwnedObject:
    """Return the object named in a request's path. Errors: NotFound, AmbiguousPrefix."""
    if request.operation.action == "reveal" and request.operation.resource in _SHAREABLE_KINDS:
        return _find_owner_for_redaction(engine, request)
    return _find_target(engine, request)


def _find_target(engine: Engine, request: AccessRequest) -> OwnedObject:
    env, ref = engine.containers, request.target
    match request.operation.path.split("/")[1]:
        case "containers" if ref:
            recent_exit = env.tracker.recent_exits.find(ref)
            record = recent_exit.record if recent_exit else env.store.resolve(ref)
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


def _find_owner_for_redaction(engine: Engine, request: AccessRequest) -> OwnedObject:
    """Return the owner of an image, volume or network that appears in a response.

    The response is redacted unless the user has the "reveal" permission in the owning stack.

    Errors:  NotFound.
    """
    env, ref, kind = engine.containers, request.target, request.operation.resource
    if kind == "image":
        return _find_image_owner(engine, request)
    record = env.volumes.store.find(ref) if kind == "volume" else env.networks.store.find(ref)
    if record is None:
        raise NotFound(f"this node does not know the owner of {ref}")
    return OwnedObject(record.stack)


def _find_image_owner(engine: Engine, request: AccessRequest) -> OwnedObject:
    """Return a stack that grants the user "reveal" on the image, which may have several owners."""
    images, rights = engine.containers.images, request.rights
    assert rights is not UNRESTRICTED
    # The same name can refer to a different image in each scope, so compare by ID.
    image_id = restrict_images(images, rights, "inspect").store.resolve(request.target).id
    may_reveal = restrict_images(images, rights, "reveal").store.find(image_id) is not None
    stacks = rights.list_granted_stacks("reveal", "image") if may_reveal else ()
    return OwnedObject(min(stacks, default=""))
