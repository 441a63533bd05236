"""The networks that a node's machine is on, which the cluster's automatic subnets avoid."""

from __future__ import annotations

from typing import Final

from msgspec import Struct

MAX_HOST_NETWORKS: Final = 64
"""The limit of each list. A node joins neighbouring networks until its lists fit."""


class HostNetworks(Struct, frozen=True, gc=False, kw_only=True, omit_defaults=True):
    """A machine's networks, in CIDR form.

    subnets:  those of its addresses.
    routes:   the destinations of its other routes, without default routes.
    bridges:  those of the engine's own bridges, when the node last registered.
    """

    subnets: tuple[str, ...] = ()
    routes: tuple[str, ...] = ()
    bridges: tuple[str, ...] = ()
