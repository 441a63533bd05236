"""Legacy container links (`--link`), which add /etc/hosts entries and environment variables.

The container that declares a link is its parent, and the linked container is its target.
"""

from __future__ import annotations

from msgspec.structs import replace

from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from engine.core.containers.links import (
    build_link_environment,
    parse_links,
    split_link_name,
    without_link,
)
from engine.networks.dns_names import DEFAULT_BRIDGE
from skep.api.errors import Conflict, InvalidArgument, NoSuchContainer
from skep.api.ids import short_id
from skep.api.types.containers import ContainerConfig, HostConfig


class LinkTargetNotRunning(Conflict):
    """The linked container has no address, because it is not running."""

    def __init__(self, target: str, parent: str, alias: str) -> None:
        super().__init__(f"Cannot link to a non running container: /{target} AS /{parent}/{alias}")


def check_links(env: ContainersEnv, host_config: HostConfig) -> None:
    """Reject links to containers that do not exist. Errors: InvalidArgument."""
    for target, _ in parse_links(host_config):
        try:
            env.store.unfiltered.resolve(target)
        except NoSuchContainer as error:
            raise InvalidArgument(
                f"could not get container for {target}: {error.message}"
            ) from error


def linked_hosts(env: ContainersEnv, record: ContainerRecord) -> list[str]:
    """Return the links' entries for /etc/hosts, as "name:address".

    Errors:  NoSuchContainer, LinkTargetNotRunning.
    """
    entries = []
    for alias, linked, address in _resolve_links(env, record):
        names = dict.fromkeys([alias, linked.config.Hostname or short_id(linked.id), linked.name])
        entries += [f"{name}:{address}" for name in names]
    return entries


def with_link_environment(env: ContainersEnv, record: ContainerRecord) -> ContainerConfig:
    """Return the config with the environment variables of its links added.

    The container's own variables take precedence.

    Errors:  NoSuchContainer, LinkTargetNotRunning.
    """
    variables = [
        variable
        for alias, linked, address in _resolve_links(env, record)
        for variable in build_link_environment(
            record.name, alias, address, linked.config.ExposedPorts or {}, linked.config.Env or []
        )
    ]
    config = record.config
    return replace(config, Env=[*variables, *(config.Env or [])]) if variables else config


def _resolve_links(
    env: ContainersEnv, record: ContainerRecord
) -> list[tuple[str, ContainerRecord, str]]:
    links = []
    for target, alias in parse_links(record.host_config):
        linked = env.store.unfiltered.resolve(target)
        endpoint = linked.endpoints.get(DEFAULT_BRIDGE)
        if not linked.state.has_process or endpoint is None or not endpoint.IPAddress:
            raise LinkTargetNotRunning(target, record.name, alias)
        links.append((alias, linked, endpoint.IPAddress))
    return links


class NotALink(Conflict):
    """The name refers to a container, not to a link."""

    def __init__(self) -> None:
        super().__init__("Conflict, cannot remove the default link name of the container")


async def unlink(env: ContainersEnv, ref: str) -> None:
    """Remove the link with the given name, such as "web/db".

    A running container keeps the link until its next start.

    Errors:  NoSuchContainer, NotALink.
    """
    env.store.resolve(ref)
    parent_name, alias = split_link_name(ref)
    if not parent_name:
        raise NotALink
    parent = env.store.resolve(parent_name)
    async with env.tracker.get_or_create(parent.id).lock:
        parent = env.store.get(parent.id)
        host_config = replace(parent.host_config, Links=without_link(parent.host_config, alias))
        await env.store.put(replace(parent, host_config=host_config))
