"""Remove a link between two containers, for `docker rm --link`."""

from __future__ import annotations

from msgspec.structs import replace

from engine.containers.env import ContainersEnv
from engine.core.containers.links import split_link_name, without_link
from skep.api.errors import Conflict


class NotALink(Conflict):
    """The name refers to a container, not to a link."""

    def __init__(self) -> None:
        super().__init__("Conflict, cannot remove the default link name of the container")


async def unlink(env: ContainersEnv, ref: str) -> None:
    """Remove a link by name, like "web/db"; a running container keeps it until its next start.

    Errors:  NoSuchContainer, NotALink.
    """
    env.store.resolve(ref)
    owner_name, alias = split_link_name(ref)
    if not owner_name:
        raise NotALink
    owner = env.store.resolve(owner_name)
    async with env.live.get_or_create(owner.id).lock:
        owner = env.store.get(owner.id)
        host_config = replace(owner.host_config, Links=without_link(owner.host_config, alias))
        await env.store.put(replace(owner, host_config=host_config))
