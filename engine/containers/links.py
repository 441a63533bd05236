"""Legacy container links (`--link`), which add /etc/hosts entries and environment variables.

The container that declares a link is its parent, and the linked container is its target.
"""

from __future__ import annotations

from contextlib import suppress

from msgspec.structs import replace

from engine.containers.core.create_checks import joined_container
from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from engine.core.links import (
    build_link_environment,
    parse_links,
    split_link_name,
    with_renamed_target,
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


class LinkTargetNotOnBridge(Conflict):
    """The linked container runs, but has no address on the default bridge."""

    def __init__(self, target: str) -> None:
        super().__init__(f"Cannot link to /{target}, as it does not belong to the default network")


def resolve_link_targets(env: ContainersEnv, host_config: HostConfig) -> HostConfig:
    """Point each link whose target shares another container's network at that container.

    As in Docker, the link then has that container's names, ports and variables.
    Errors:  InvalidArgument if a target does not exist.
    """
    for target, _ in parse_links(host_config):
        try:
            linked = env.store.unfiltered.resolve(target)
        except NoSuchContainer as error:
            raise InvalidArgument(
                f"could not get container for {target}: {error.message}"
            ) from error
        if (owner := _find_network_owner(env, linked)).id != linked.id:
            links = with_renamed_target(host_config, target, owner.name)
            host_config = replace(host_config, Links=links)
    return host_config


def _find_network_owner(env: ContainersEnv, record: ContainerRecord) -> ContainerRecord:
    """Follow the network modes `container:NAME` as far as the containers exist."""
    seen_ids = set()  # names that are resolved at each start can form a cycle
    with suppress(NoSuchContainer):
        while record.id not in seen_ids and (
            ref := joined_container(record.host_config.NetworkMode)
        ):
            seen_ids.add(record.id)
            record = env.store.unfiltered.resolve(ref)
    return record


def linked_hosts(env: ContainersEnv, record: ContainerRecord) -> list[str]:
    """Return the links' entries for /etc/hosts, as "name:address".

    Errors:  NoSuchContainer, LinkTargetNotRunning, LinkTargetNotOnBridge.
    """
    entries = []
    for alias, linked, address in _resolve_links(env, record):
        names = dict.fromkeys([alias, linked.config.Hostname or short_id(linked.id), linked.name])
        entries += [f"{name}:{address}" for name in names]
    return entries


def with_link_environment(env: ContainersEnv, record: ContainerRecord) -> ContainerConfig:
    """Return the config with the environment variables of its links added.

    The container's own variables take precedence.

    Errors:  NoSuchContainer, LinkTargetNotRunning, LinkTargetNotOnBridge.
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
        if linked.state.has_process and endpoint is None:
            raise LinkTargetNotOnBridge(target)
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
