"""Authorize a restricted user's requests for the networks on this node."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from msgspec.structs import replace

from engine.access.names import check_not_an_id, choose_new_owner
from engine.containers.env import ContainersEnv
from engine.networks.dns_names import GWBRIDGE
from engine.networks.record import NetworkRecord
from skep.api.access.fields.networks import list_network_requirements
from skep.api.access.fields.references import check_name_unlisted
from skep.api.access.rights import AdminRequired, Rights
from skep.api.types.networks import Network, NetworkCreateRequest

# Skep creates these on demand, and would adopt a user's network with such a name.
_SYSTEM_NAMES: Final = frozenset({GWBRIDGE, "ingress"})
_ID_LENGTH: Final = 64


@dataclass(frozen=True, slots=True)
class NetworkGuard:
    """Authorizes one user's network requests. Each method raises PermissionDenied to deny one."""

    env: ContainersEnv
    rights: Rights

    def choose_owner(self, request: NetworkCreateRequest) -> str:
        """Check a new local network, and return its stack."""
        rights, name = self.rights, request.Name
        if name in _SYSTEM_NAMES:
            raise AdminRequired(rights.user, f"the network name {name}")
        stack = choose_new_owner(rights, "network", name, request.Labels or {})
        # Allow short hex names that shadow no id: Testcontainers uses 12 random hex digits.
        ids = (record.id for record in self.env.networks.store.all())
        if len(name) == _ID_LENGTH or any(network_id.startswith(name) for network_id in ids):
            check_not_an_id("network", name)
        check_name_unlisted(rights.scopes, "network", name)
        rights.require_entitlements(stack, list_network_requirements(request))
        return stack

    def check_removal(self, record: NetworkRecord) -> None:
        """Require permission to delete a network; listing it in a scope does not grant that."""
        if record.name in _SYSTEM_NAMES:
            raise AdminRequired(self.rights.user, f"removing the network {record.name}")
        self.rights.require("delete", "network", record.stack, record.name)

    def hide_other_containers(self, network: Network) -> Network:
        """Return a network without the containers that the user may not list."""
        if not network.Containers:
            return network
        containers = {
            container_id: endpoint
            for container_id, endpoint in network.Containers.items()
            if (record := self.env.store.find(container_id))
            and self.rights.allows("list", "container", record.stack)
        }
        return replace(network, Containers=containers)
