"""Apply the managers' updates of an overlay network."""

from __future__ import annotations

from api.types.overlay import Member, NetworkUpdate, OverlayService
from engine.overlay.env import OverlayEnv
from engine.overlay.ingress import open_ingress, set_published
from engine.overlay.namespace import network_state
from engine.overlay.networks import set_members, set_services, set_targets


async def apply_update(env: OverlayEnv, update: NetworkUpdate, node_id: str) -> None:
    """Apply an update to a known network. `node_id` is the id of this node.

    Members are added before the services that use them, and removed afterwards.
    Errors:  NoSuchNetwork, AddressMissing, Internal.
    """
    env.state.node_id = node_id
    network = env.store.get(update.network_id)
    is_complete = update.network is not None
    members: dict[str, Member | None] = {member.id: member for member in update.members}
    services: dict[str, OverlayService | None] = dict.fromkeys(update.removed_services)
    services |= {service.id: service for service in update.services}
    if members or is_complete:
        await set_members(env, network.id, members)
    if services or is_complete:
        await set_services(env, network.id, services, is_complete=is_complete)
    if update.targets:
        await set_targets(env, network.id, update.targets)
    if network.is_ingress:
        await _publish(env, update, is_complete=is_complete)
    if is_complete:
        await set_members(env, network.id, members, is_complete=True)
    elif update.removed_members:
        await set_members(env, network.id, dict.fromkeys(update.removed_members))


async def _publish(env: OverlayEnv, update: NetworkUpdate, *, is_complete: bool) -> None:
    """Update the routing mesh for the services that the update changed."""
    ingress_addresses = next(
        (member.addresses for member in update.members if member.id == env.state.node_id), ()
    )
    if ingress_addresses:
        await open_ingress(env, update.network_id, ingress_addresses)
    services = network_state(env, env.store.get(update.network_id)).services
    changed = [
        *update.removed_services,
        *(service.id for service in update.services),
        *(change.service_id for change in update.targets),
    ]
    if changed or ingress_addresses or is_complete:
        changes = {service_id: services.get(service_id) for service_id in changed}
        await set_published(env, update.network_id, changes, is_complete=is_complete)
