"""Resolve and validate the network endpoints of a new container."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from engine.containers.core.create_checks import joined_container
from engine.containers.core.ignored_options import list_ignored_endpoint_options
from engine.containers.env import ContainersEnv
from engine.networks.dns_names import DEFAULT_BRIDGE
from engine.networks.endpoint import (
    check_endpoint_settings,
    check_link_local_addresses,
    list_link_local_errors,
)
from engine.networks.record import LOCAL
from skep.api.errors import InvalidArgument, SkepError
from skep.api.types.containers import ContainerConfig, HostConfig
from skep.api.types.networks import EndpointSettings, NetworkingConfig


def resolve_endpoints(
    env: ContainersEnv,
    config: ContainerConfig,
    host_config: HostConfig,
    networking: NetworkingConfig | None,
) -> dict[str, EndpointSettings]:
    """Return a new container's endpoints. The default is the network named in `NetworkMode`.

    Errors:  InvalidArgument for settings that would make every start fail.
    """
    mode = host_config.NetworkMode
    if joined_container(mode) is not None:
        return {}
    requested = {
        ("bridge" if name == "default" else name): settings or EndpointSettings()
        for name, settings in ((networking.EndpointsConfig if networking else None) or {}).items()
    }
    if mode in {"none", "host"}:
        if set(requested) - {mode}:
            raise InvalidArgument(
                f"conflicting options: cannot attach {mode} networking to other networks"
            )
        return {mode: requested.get(mode, EndpointSettings())}
    if config.NetworkDisabled:
        return {}
    endpoints = key_by_network_name(env, mode, requested or {mode: EndpointSettings()})
    name, first = next(iter(endpoints.items()))
    endpoints[name] = replace(first, MacAddress=first.MacAddress or config.MacAddress or "")
    for name, settings in endpoints.items():
        check_link_local_addresses(settings, env.settings.compatibility_level)
        _check_endpoint(env, name, settings)
    return endpoints


def list_endpoint_warnings(
    env: ContainersEnv, endpoints: Mapping[str, EndpointSettings]
) -> list[str]:
    """Return a warning for each endpoint setting that the network driver ignores."""
    warnings = []
    for name, settings in endpoints.items():
        warnings += list_link_local_errors(settings)  # refused from the level 0.4.0
        network = env.networks.store.find(name)
        if network is not None and not network.is_remote and name not in {"host", "none"}:
            warnings += list_ignored_endpoint_options(
                name, network.driver, settings, is_default_bridge=name == DEFAULT_BRIDGE
            )
    return warnings


def requests_only_none(networking: NetworkingConfig | None) -> bool:
    """Return whether the only requested endpoint is on the `none` network."""
    return networking is not None and set(networking.EndpointsConfig or {}) == {"none"}


def key_by_network_name(
    env: ContainersEnv, mode: str, requested: Mapping[str, EndpointSettings]
) -> dict[str, EndpointSettings]:
    """Return the endpoints by network name, in sorted order but with the network `mode` first.

    An unknown network keeps its requested name; the container cannot start until it exists. A
    network whose name is another network's id is listed under its own id. If a network is requested
    both by id and by name, the entry that has settings takes precedence.
    """
    by_name: dict[str, EndpointSettings] = {}
    store = env.networks.store
    for ref in sorted(requested, key=lambda key: (key != mode, key)):
        network = store.find(ref)
        name = store.reference(network) if network is not None else ref
        if by_name.get(name, EndpointSettings()) == EndpointSettings():
            by_name[name] = requested[ref]
    return by_name


def _check_endpoint(env: ContainersEnv, name: str, settings: EndpointSettings) -> None:
    """Validate endpoint settings on a local network; other networks are validated at start."""
    network = env.networks.store.find(name)
    if network is None or network.scope != LOCAL or settings == EndpointSettings():
        return
    try:
        check_endpoint_settings(env.networks, network, settings)
    except SkepError as error:
        raise InvalidArgument(f"invalid config for network {name}: {error.message}") from error
