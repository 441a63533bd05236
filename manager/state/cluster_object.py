"""The single cluster object."""

from __future__ import annotations

from manager.state.core.query import Rows
from manager.state.objects.cluster import Cluster
from skep.api.swarm_errors import ManagerNotReady


def get_cluster(rows: Rows[Cluster]) -> Cluster:
    """Return the cluster object. Errors: ManagerNotReady before this manager has received it."""
    for cluster in rows:
        return cluster
    raise ManagerNotReady
