"""Create endpoints in network driver plugins, and have the plugins publish their ports."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress

from msgspec.structs import replace

from engine.core.networks.network_options import choose_interface_names
from engine.networks.driver import EndpointOwner
from engine.networks.record import EndpointRecord, NetworkRecord, SandboxRecord
from engine.plugins.networks.calls import check_response
from engine.plugins.networks.core.requests import (
    MAC_OPTION,
    build_endpoint_call,
    build_interface,
    build_port_options,
)
from engine.plugins.networks.core.responses import (
    EndpointJoinResponse,
    EndpointResponse,
    PluginResponse,
    apply_interface,
    apply_join,
)
from engine.plugins.networks.undo_log import UndoLog
from engine.ports.plugins import PluginMethodMissing


async def create_and_join(
    undo_log: UndoLog,
    network: NetworkRecord,
    owner: EndpointOwner,
    endpoint: EndpointRecord,
    netns_path: str,
    taken_names: Collection[str],
) -> EndpointRecord:
    """Call `CreateEndpoint` and `Join`; return the updated endpoint. Errors: as `send`."""
    settings = endpoint.settings
    ports = build_port_options(owner.port_requests, owner.exposed)
    options = {**(settings.DriverOpts or {}), **ports}
    if settings.MacAddress:
        options[MAC_OPTION] = bytes.fromhex(settings.MacAddress.replace(":", ""))
    interface = build_interface(settings)
    call = build_endpoint_call(
        network, endpoint, "CreateEndpoint", Interface=interface, Options=options
    )
    undo = build_endpoint_call(network, endpoint, "DeleteEndpoint")
    created = await undo_log.apply(settings.EndpointID, call, undo, EndpointResponse)
    with check_response(call):
        endpoint = replace(endpoint, settings=apply_interface(settings, created))

    call = build_endpoint_call(network, endpoint, "Join", SandboxKey=netns_path, Options=ports)
    undo = build_endpoint_call(network, endpoint, "Leave")
    joined = await undo_log.apply(settings.EndpointID, call, undo, EndpointJoinResponse)
    with check_response(call):
        endpoint = apply_join(endpoint, joined)
    prefix = joined.InterfaceName.DstPrefix or network.prefix
    other_names = set(taken_names) - {endpoint.name}
    (name,) = choose_interface_names([(prefix, settings.DriverOpts or {})], other_names)
    return replace(endpoint, name=name)


def get_ports_owner(endpoint: EndpointRecord) -> str:
    """Return the undo log owner key for an endpoint's ports, which move with the default route."""
    return f"{endpoint.settings.EndpointID}/ports"


async def program_connectivity(
    undo_log: UndoLog, network: NetworkRecord, endpoint: EndpointRecord, sandbox: SandboxRecord
) -> None:
    """Tell a plugin, once, that its endpoint has the default route. Errors: as `send`."""
    owner = get_ports_owner(endpoint)
    if undo_log.has_owner(owner):
        return
    ports = build_port_options(sandbox.port_requests, sandbox.exposed)
    call = build_endpoint_call(network, endpoint, "ProgramExternalConnectivity", Options=ports)
    undo = build_endpoint_call(network, endpoint, "RevokeExternalConnectivity")
    with suppress(PluginMethodMissing):
        await undo_log.apply(owner, call, undo, PluginResponse)
