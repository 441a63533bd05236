"""Claims: the home node of a volume, of a folder, or of a stateful slot with its volumes."""

from __future__ import annotations

import re
from hashlib import sha256

from msgspec import field

from manager.state.objects.meta import StoredObject


def claim_id(service_name: str, slot: int) -> str:
    """Return the id of a slot's claim. A new service with the same name has the same claims."""
    return sha256(f"{service_name.lower()}.{slot}".encode()).hexdigest()[:25]


def source_claim_id(realm: str, source: str) -> str:
    """Return the id of the claim that a stack, or a service without one, makes for a source."""
    return sha256(f"{realm}/{source}".encode()).hexdigest()[:25]


class Claim(StoredObject, frozen=True, kw_only=True):
    """The binding of one slot, or of one source, to a node.

    hostname:  the node's name, kept for messages after the node has been removed.
    volumes:   the volumes that the slot's containers have mounted; empty before the first one.
    owner:     the service's stack, stored here because the claim outlives the service.
    source:    the volume's name or the folder's path; "" in a slot's claim. If it is set,
               `service_name` is the first service to mount it, and `slot` is 0 unless the volume
               is anonymous.
    reserved:  the volumes of an assigned task that no container has mounted yet.

    A claim with a source but no node is a tombstone: it records that the claim was released, so
    that older copies of the data are not adopted again.
    """

    service_name: str = ""
    slot: int = 0
    node_id: str = ""
    hostname: str = ""
    volumes: list[str] = field(default_factory=list)
    owner: str = ""
    source: str = ""
    reserved: list[str] = field(default_factory=list)

    @property
    def sources(self) -> list[str]:
        """The volumes and folders that the claim keeps on its node."""
        return [*self.volumes, *self.reserved]

    @property
    def realm(self) -> str:
        """The stack, or else the service, that made the claim."""
        return self.owner or self.service_name

    @property
    def name(self) -> str:
        """The name of the claim: `<service>.<slot>`, a volume's name, or `<stack>:<path>`."""
        if self.source.startswith("/"):
            return f"{self.realm}:{re.sub('[^A-Za-z0-9_.]', '-', self.source[1:])}"
        return self.source or f"{self.service_name}.{self.slot}"
