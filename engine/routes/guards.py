"""Give routes the checks of a restricted user's request; None for all other requests."""

# ruff: noqa: PLC0415 - access control is off in most clusters

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from starlette.requests import Request

from api.access.operation import Action, Resource
from api.access.unrestricted import UNRESTRICTED
from api.http.principals import get_rights
from engine.core.owners import Stacks
from engine.events.bus import EventCheck
from engine.system.env import SystemEnv

if TYPE_CHECKING:
    from engine.access.containers import ContainerGuard
    from engine.access.volumes import VolumeGuard


def get_stacks(request: Request, verb: Action, kind: Resource) -> Stacks:
    """Return the stacks in which the user has a right."""
    rights = get_rights(request.scope)
    return UNRESTRICTED if rights is UNRESTRICTED else rights.get_stacks(verb, kind)


def get_guard(request: Request) -> ContainerGuard | None:
    """Return the checks of containers and execs."""
    if (rights := get_rights(request.scope)) is UNRESTRICTED:
        return None
    from engine.access.containers import ContainerGuard

    return ContainerGuard(request.app.state.containers_env, rights)


def check_entry(request: Request, container_id: str) -> None:
    """Require every entitlement that a container holds. Errors: PermissionDenied."""
    if guard := get_guard(request):
        guard.check_entry(container_id)


def get_volume_guard(request: Request) -> VolumeGuard | None:
    """Return the checks of volumes."""
    if (rights := get_rights(request.scope)) is UNRESTRICTED:
        return None
    from engine.access.volumes import VolumeGuard

    return VolumeGuard(request.app.state.volumes_env, rights)


def get_event_check(request: Request) -> EventCheck | None:
    """Return the check of the events that the user may see."""
    if (rights := get_rights(request.scope)) is UNRESTRICTED:
        return None
    from engine.access.system import present_event

    return partial(present_event, rights)


def restrict_system(request: Request, env: SystemEnv) -> SystemEnv:
    """Return the environment with counts and disk usage limited to the user's scopes."""
    if (rights := get_rights(request.scope)) is UNRESTRICTED:
        return env
    from engine.access import system

    return system.restrict_system(env, request.app.state.build_env, rights)
