"""The content of node.json: a swarm node's addresses, its known managers, and any pending join."""

from __future__ import annotations

from msgspec import Struct

from agent.host.core.addresses import NodeAddresses

VERSION = 1


class KnownManager(Struct, frozen=True, rename="camel"):
    """A manager's node id ("" if unknown) and address."""

    node_id: str
    address: str


class PendingJoin(Struct, frozen=True, kw_only=True, rename="camel"):
    """A join in progress. The token is deleted from disk once the node has its certificate."""

    remotes: tuple[str, ...]
    token: str
    availability: str = ""


class AddressSources(Struct, frozen=True, kw_only=True, rename="camel"):
    """The interface that each of the node's addresses tracks; "" for a fixed address.

    Releases up to 0.3.0 did not record this, so all their addresses count as fixed.
    is_automatic:     the advertised address was auto-detected, not set by the user.
    local_data_path:  the data path address if it was a local address; "" if it is a NAT router's.
    """

    listen: str = ""
    advertise: str = ""
    data_path: str = ""
    is_automatic: bool = False
    local_data_path: str = ""

    @property
    def has_interface(self) -> bool:
        """Whether any address tracks an interface."""
        return bool(self.listen or self.advertise or self.data_path)


class Boot(Struct, frozen=True):
    """One boot of the machine, and the monotonic time of the daemon's first start in it."""

    id: str = ""
    started_s: float = 0.0


class SavedMark(Struct, frozen=True):
    """The leader's last mark on this disk, with the time of its issue; zeros before the first."""

    number: int = 0
    time_ns: int = 0


class SavedNodeState(Struct, frozen=True, kw_only=True, rename="camel"):
    """A node's persistent state. `NodeAddresses` describes the address fields.

    `pending` is set until the node has received its first certificate.
    boot_id:           the boot in which the leader has admitted this machine at this address.
    former_addresses:  the last advertised addresses, where the original may run if this is a clone.
    """

    listen: str
    advertise: str
    local: str
    data_path: str = ""
    managers: tuple[KnownManager, ...] = ()
    pending: PendingJoin | None = None
    version: int = VERSION
    sources: AddressSources = AddressSources()
    boot_id: str = ""
    former_addresses: tuple[str, ...] = ()


def initial_state(
    addresses: NodeAddresses,
    pending: PendingJoin | None = None,
    sources: AddressSources | None = None,
) -> SavedNodeState:
    """Return the state of a node that creates or joins a swarm."""
    remotes = pending.remotes if pending is not None else (addresses.advertise,)
    return SavedNodeState(
        listen=addresses.listen,
        advertise=addresses.advertise,
        local=addresses.local,
        data_path=addresses.data_path,
        managers=tuple(KnownManager("", address) for address in remotes),
        pending=pending,
        sources=sources or AddressSources(),
    )
