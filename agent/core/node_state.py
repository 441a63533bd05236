"""A node's saved state in its swarm, besides its certificate: node.json."""

from __future__ import annotations

from msgspec import Struct

from agent.core.addresses import NodeAddresses

VERSION = 1


class KnownManager(Struct, frozen=True, rename="camel"):
    """A manager's node id, "" if unknown, and its address."""

    node_id: str
    address: str


class PendingJoin(Struct, frozen=True, kw_only=True, rename="camel"):
    """A join that has no certificate yet. The token is deleted from disk once it has one."""

    remotes: tuple[str, ...]
    token: str
    availability: str = ""


class SavedNodeState(Struct, frozen=True, kw_only=True, rename="camel"):
    """A node's saved state; addresses as in `NodeAddresses`.

    `pending` is set until the first certificate.
    """

    listen: str
    advertise: str
    local: str
    data_path: str = ""
    managers: tuple[KnownManager, ...] = ()
    pending: PendingJoin | None = None
    version: int = VERSION


def initial_state(addresses: NodeAddresses, pending: PendingJoin | None = None) -> SavedNodeState:
    """Return the state of a node that creates or joins a swarm."""
    remotes = pending.remotes if pending is not None else (addresses.advertise,)
    return SavedNodeState(
        listen=addresses.listen,
        advertise=addresses.advertise,
        local=addresses.local,
        data_path=addresses.data_path,
        managers=tuple(KnownManager("", address) for address in remotes),
        pending=pending,
    )
