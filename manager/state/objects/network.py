"""Networks that span the cluster."""

from __future__ import annotations

from msgspec import field

from manager.state.objects.meta import StoredObject
from skep.api.types.cluster_networks import IPAMOptions, NetworkSpec
from skep.api.types.objects import Driver


class Network(StoredObject, frozen=True, kw_only=True):
    """A network: the user's spec, and the allocator's results (driver state, address pools).

    is_removed: the network is deleted once its last task has ended.
    owner:      the owning stack, if a restricted user created the network; see `get_owner`.
    """

    spec: NetworkSpec = field(default_factory=NetworkSpec)
    driver_state: Driver = field(default_factory=Driver)
    ipam: IPAMOptions | None = None
    is_removed: bool = False
    owner: str = ""
