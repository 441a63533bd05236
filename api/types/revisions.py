"""Revisions of services, as `skep service history` shows them."""

from __future__ import annotations

from msgspec import Struct, field

from api.types.services import ServiceSpec


class ServiceRevision(Struct, frozen=True, kw_only=True):
    """A past or current spec of a service. Author is "" if unknown."""

    Number: int
    CreatedAt: str
    Author: str
    IsCurrent: bool
    Spec: ServiceSpec = field(default_factory=ServiceSpec)
