"""Keep services off a data copy until it is filled and cleaned, whichever command starts them."""

from __future__ import annotations

from collections.abc import Callable

from manager.orchestrator.claims.core.consumers import (
    State,
    get_service_consumer,
    list_slots,
)
from manager.orchestrator.claims.core.mounts import list_data_mounts
from manager.state.objects.claim import Claim
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.queries.data_copies import find_cleaning
from manager.state.queries.mounts import list_mounts
from manager.state.queries.scopes import may_use_volume
from manager.state.queries.stacks import find_latest, list_services


def describe_awaited_copy(state: State, service: Service, has_started: Callable[[], bool]) -> str:
    """Return the copy for which a service gets no new tasks; "" if there is none.

    A service that does not mount it could reach it through another one, so it waits too, unless
    its release has already run.
    """
    state, stack = state.unfiltered, get_owner(service)
    for claim in () if service.is_removed else state.claims.by(copy="unready"):
        is_own = claim.owner == stack
        if is_own and not claim.is_unfilled:
            cleaning = find_cleaning(find_latest(state, stack))
            if cleaning and service.spec.Name in (*cleaning.jobs, *cleaning.dependencies):
                continue
        if _mounts(state, service, claim) or (
            is_own and is_mounted(state, claim) and not has_started()
        ):
            return f"a deploy to {'fill' if claim.is_unfilled else 'clean'} {claim.source}"
    return ""


def is_mounted(state: State, claim: Claim) -> bool:
    """Return whether a service of a claim's stack mounts its volume."""
    return any(_mounts(state, service, claim) for service in list_services(state, claim.owner))


def _mounts(state: State, service: Service, claim: Claim) -> bool:
    if not (mounts := list_mounts(service.spec.TaskTemplate)):
        return False
    consumer = get_service_consumer(state, service)
    numbers = [slot.slot for slot in list_slots(state, consumer)] if consumer else [0]
    names = {mount.source for n in numbers for mount in list_data_mounts(service.spec, n)}
    is_named = claim.source in names or any(mount.Source == claim.source for mount in mounts)
    return is_named and may_use_volume(state, get_owner(service), claim.source, claim.owner)
