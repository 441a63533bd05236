"""Revisions: the most recent specs of each service."""

from __future__ import annotations

from msgspec import field

from manager.state.objects.meta import StoredObject
from skep.api.types.services import ServiceSpec


class Revision(StoredObject, frozen=True, kw_only=True):
    """The current spec of a service, or an earlier spec.

    `number` counts the service's revisions from 1. Tasks of the revision have its `spec_version`.
    `author` is the user that requested the change, "" if unknown.
    """

    service_id: str = ""
    number: int = 0
    spec_version: int = 0
    spec: ServiceSpec = field(default_factory=ServiceSpec)
    registry_auth: str = ""
    author: str = ""
