"""The swarm's labels that an update cannot remove by omitting them.

Docker's SDKs replace all labels of the swarm, even if the caller has named none. That must neither
end the encryption between the nodes, nor close the port at which users log in.
"""

from __future__ import annotations

from manager.state.objects.cluster import Cluster
from skep.api.labels.row import Labels
from skep.api.labels.table.api_port import TLS
from skep.api.labels.table.wireguard import WIREGUARD
from skep.api.types.networking.wireguard import WireGuardPhase


def keep_omitted_labels(labels: Labels, cluster: Cluster) -> dict[str, str]:
    """Add the labels of WireGuard and the TLS port that an update omits while these are in use."""
    stored = cluster.spec.Labels
    prefixes = [f"{TLS}."] if TLS.read(stored) else []
    if WIREGUARD.read(stored) or cluster.wireguard.phase is not WireGuardPhase.OFF:
        prefixes.append(f"{WIREGUARD}.")
    kept = {key: value for key, value in stored.items() if f"{key}.".startswith(tuple(prefixes))}
    return kept | dict(labels)
