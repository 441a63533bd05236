"""Revisions of services, as `skep service history` shows them."""

from __future__ import annotations

from msgspec import Struct, field

from skep.api.types.deploys.hazards import Hazard
from skep.api.types.deploys.releases import StackRelease
from skep.api.types.deploys.stacks import StackChange
from skep.api.types.services import ServiceSpec


class ServiceRevision(Struct, frozen=True, kw_only=True):
    """A past or current spec of a service. Author is "" if unknown.

    Release: the stack's revision that deployed the spec, if any.
    """

    Number: int
    CreatedAt: str
    Author: str
    IsCurrent: bool
    Spec: ServiceSpec = field(default_factory=ServiceSpec)
    Release: StackRelease | None = None


class RevisionDiff(Struct, frozen=True, kw_only=True):
    """The changes between two revisions. From is 0 if no earlier revision is kept."""

    From: int
    To: int
    Changes: list[StackChange]


class ServiceRollbackPlan(Struct, frozen=True, kw_only=True):
    """The changes that a service's rollback would make, and its risks."""

    Changes: list[StackChange]
    Warnings: list[str]
    Hazards: list[Hazard]
