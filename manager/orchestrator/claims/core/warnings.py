"""Warn of hazards to claimed data, for clients that show no plan, such as `docker`."""

from __future__ import annotations

from manager.orchestrator.claims.core.hazards import iter_hazards
from manager.orchestrator.claims.core.homes import (
    State,
    get_service_user,
    iter_mounting,
    may_have_claims,
)
from manager.orchestrator.claims.core.mounts import describe_data
from manager.orchestrator.claims.core.writers import check_writers
from manager.orchestrator.core.overlap import find_exclusive_source
from manager.state.objects.service import Service


def list_update_warnings(state: State, old: Service, new: Service) -> list[str]:
    """Return a warning for the data that an update of one service leaves behind, or endangers.

    Errors:  as `check_writers`.
    """
    if not may_have_claims(state, old):
        return []
    name = old.spec.Name
    before, after = ({name: get_service_user(state, service)} for service in (old, new))
    hazards = dict.fromkeys(
        [*iter_hazards(state, before, after, ()), *check_writers(state, old, new)]
    )
    return [f"{hazard.Message}: {hazard.Remedy}" for hazard in hazards]


def list_create_warnings(state: State, service: Service) -> list[str]:
    """Return a warning if a new service looks like another one under a new name."""
    user = get_service_user(state, service) if service.job is None else None
    return [
        f"it writes to {describe_data(mount.source)} beside {other.name}, on the same node: if it "
        "replaces that service, remove the old one first"
        for mount in (user.mounts if user else ())
        if user and mount.is_written
        for other, theirs in iter_mounting(state, user, mount, {})
        if theirs.target == mount.target
        and (stored := state.services.find(name=other.name)) is not None
        and find_exclusive_source(state, stored) == mount.source
    ]
