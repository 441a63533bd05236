"""Apply the managers' updates of an overlay network."""

from __future__ import annotations

from engine.overlay.env import OverlayEnv
from engine.overlay.flows import reset_member_connections
from engine.overlay.ingress import open_ingress, set_published_services
from engine.overlay.namespace import get_network_state
from engine.overlay.networks import set_members, set_services, set_targets
from skep.api.types.networking.overlay import Member, NetworkUpdate, OverlayService


async def apply_update(env: OverlayEnv, update: NetworkUpdate, node_id: str) -> None:
    """Apply an update to a known network. `node_id` is the id of this node.

    Members (endpoints on any node) are added before the services that use them, and removed
    afterwards. A full update includes the network itself, and replaces all members and services.
    Errors:  NoSuchNetwork, AddressMissing, Internal.
    """
    env.state.node_id = node_id
    network = env.store.get(update.network_id)
    is_full_update = update.network is not None
    members: dict[str, Member | None] = {member.id: member for member in update.members}
    services: dict[str, OverlayService | None] = dict.fromkeys(update.removed_services)
    services |= {service.id: service for service in update.services}
    net_state = get_network_state(env, network)
    group_members = net_state.list_group_members()
    if members or is_full_update:
        await set_members(env, network.id, members)
    if services or is_full_update:
        await set_services(env, network.id, services, replace_all=is_full_update)
    if update.targets:
        await set_targets(env, network.id, update.targets)
    if network.is_ingress:
        await _update_routing_mesh(env, update, is_full_update=is_full_update)
    if group_members:
        # The removal of a member deletes its flows, after which no idle client could be reset.
        kept_ids = {member.id for member in net_state.list_group_members()}
        former = [member for member in group_members if member.id not in kept_ids]
        await reset_member_connections(env, network.id, former)
    if is_full_update:
        await set_members(env, network.id, members, replace_all=True)
    elif update.removed_members:
        await set_members(env, network.id, dict.fromkeys(update.removed_members))


async def _update_routing_mesh(
    env: OverlayEnv, update: NetworkUpdate, *, is_full_update: bool
) -> None:
    """Update the routing mesh for the services that the update changed."""
    ingress_addresses = next(
        (member.addresses for member in update.members if member.id == env.state.node_id), ()
    )
    if ingress_addresses:
        await open_ingress(env, update.network_id, ingress_addresses)
    net_state = get_network_state(env, env.store.get(update.network_id))
    changed_ids = [
        *update.removed_services,
        *(service.id for service in update.services),
        *(change.service_id for change in update.targets),
    ]
    if changed_ids or ingress_addresses or is_full_update:
        changes = {id_: net_state.get_usable_service(id_) for id_ in changed_ids}
        await set_published_services(env, update.network_id, changes, replace_all=is_full_update)
