"""The single cluster object."""

from __future__ import annotations

from manager.core.objects.cluster import Cluster
from manager.core.store.query import Rows
from skep.api.swarm_errors import ManagerNotReady


def get_cluster(rows: Rows[Cluster]) -> Cluster:
    """Return the cluster object. Errors: ManagerNotReady before this manager has received it."""
    for cluster in rows:
        return cluster
    raise ManagerNotReady
