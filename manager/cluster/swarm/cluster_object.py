"""The single cluster object."""

from __future__ import annotations

from api.swarm_errors import ManagerNotReady
from manager.core.objects.cluster import Cluster
from manager.core.store.query import Rows


def get_cluster(rows: Rows[Cluster]) -> Cluster:
    """Return the cluster object. Errors: ManagerNotReady before this manager has received it."""
    for cluster in rows:
        return cluster
    raise ManagerNotReady
