"""Fetch the specs by which the changes of behaviour tell what they affect."""

from __future__ import annotations

from skep.api.behavior_changes.stored import StoredObjects
from skep.api.errors import SkepError
from skep.api.types.secrets import Secret
from skep.api.types.services import Service
from skep.api.types.swarm import Swarm
from skep.client.connection.api_client import ApiClient


def fetch_stored_objects(api: ApiClient) -> StoredObjects | None:
    """Return the cluster's specs; None from a worker, without a quorum, or without the right."""
    try:
        return StoredObjects(
            services=[service.Spec for service in api.get("/services", list[Service])],
            secrets=[secret.Spec for secret in api.get("/secrets", list[Secret])],
            swarm=api.get("/swarm", Swarm).Spec,
        )
    except SkepError:
        return None
