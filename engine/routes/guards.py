"""Provide routes with the checks of a restricted user's request that stores do not make."""

from __future__ import annotations

from functools import partial

from starlette.requests import Request

from engine.access.containers import ContainerGuard
from engine.access.volumes import VolumeGuard
from engine.events.bus import EventCheck
from engine.images.access.views import check_removable
from engine.system_views import present_event
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.http.principals import get_rights


def get_guard(request: Request) -> ContainerGuard | Unrestricted:
    """Return the checks of containers and execs."""
    if (rights := get_rights(request.scope)) is UNRESTRICTED:
        return UNRESTRICTED
    return ContainerGuard(request.app.state.containers_env, rights)


def get_volume_guard(request: Request) -> VolumeGuard | Unrestricted:
    """Return the checks of volumes."""
    if (rights := get_rights(request.scope)) is UNRESTRICTED:
        return UNRESTRICTED
    return VolumeGuard(request.app.state.volumes_env, rights)


def get_event_check(request: Request) -> EventCheck | Unrestricted:
    """Return the check of the events that the user may see."""
    if (rights := get_rights(request.scope)) is UNRESTRICTED:
        return UNRESTRICTED
    return partial(present_event, rights)


def check_image_removal(request: Request, name: str) -> None:
    """Name the entitlement that removing a shared image needs; the user's store lacks the image."""
    if (rights := get_rights(request.scope)) is not UNRESTRICTED:
        check_removable(request.app.state.images_env, rights, name)
