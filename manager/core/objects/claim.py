"""Claims: the node and the volumes of each slot of a stateful service."""

from __future__ import annotations

from hashlib import sha256

from msgspec import field

from manager.core.objects.meta import StoredObject


def claim_id(service_name: str, slot: int) -> str:
    """Return the id of a slot's claim. A new service with the same name has the same claims."""
    return sha256(f"{service_name.lower()}.{slot}".encode()).hexdigest()[:25]


class Claim(StoredObject, frozen=True, kw_only=True):
    """The binding of one slot.

    hostname:  the node's name, kept for messages after the node has been removed.
    volumes:   the volumes that the slot's containers have mounted; empty before the first one.
    owner:     the stack of the service, which the claim outlives.
    """

    service_name: str = ""
    slot: int = 0
    node_id: str = ""
    hostname: str = ""
    volumes: list[str] = field(default_factory=list)
    owner: str = ""

    @property
    def name(self) -> str:
        """The name of the claim and of its slot: `<service>.<slot>`."""
        return f"{self.service_name}.{self.slot}"
