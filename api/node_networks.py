"""The predefined networks (bridge, host, none), whose ids are the same on all nodes.

The Docker CLI replaces a network's name with its id on the node that it is connected to. Fixed ids
let managers recognize a predefined network, whichever node runs the tasks.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping

PREDEFINED_NETWORK_IDS: Mapping[str, str] = {
    name: hashlib.sha256(f"node network {name}".encode()).hexdigest()
    for name in ("bridge", "host", "none")
}
"""Maps each network's name to its id."""

_NAMES_BY_ID = {network_id: name for name, network_id in PREDEFINED_NETWORK_IDS.items()}


def find_predefined_network(ref: str) -> str | None:
    """Return the name of the predefined network with this name or id; None if there is none."""
    return ref if ref in PREDEFINED_NETWORK_IDS else _NAMES_BY_ID.get(ref)
