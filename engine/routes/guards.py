"""Authorization checks for restricted users that the filtered stores do not enforce."""

from __future__ import annotations

from functools import partial

from starlette.requests import Request

from engine.access.containers import ContainerGuard
from engine.access.volumes import VolumeGuard
from engine.events.bus import EventCheck
from engine.images.access.views import check_removable
from engine.system_views import redact_event
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.http.principals import get_rights


def get_guard(request: Request) -> ContainerGuard | Unrestricted:
    """Return the guard that authorizes container and exec requests."""
    if (rights := get_rights(request.scope)) is UNRESTRICTED:
        return UNRESTRICTED
    return ContainerGuard(request.app.state.containers_env, rights)


def get_volume_guard(request: Request) -> VolumeGuard | Unrestricted:
    """Return the guard that authorizes volume requests."""
    if (rights := get_rights(request.scope)) is UNRESTRICTED:
        return UNRESTRICTED
    return VolumeGuard(request.app.state.volumes_env, rights)


def get_event_check(request: Request) -> EventCheck | Unrestricted:
    """Return the filter that selects the events visible to the user."""
    if (rights := get_rights(request.scope)) is UNRESTRICTED:
        return UNRESTRICTED
    return partial(redact_event, rights)


def check_image_removal(request: Request, name: str) -> None:
    """Reject removing a shared image with PermissionDenied, instead of a misleading NotFound."""
    if (rights := get_rights(request.scope)) is not UNRESTRICTED:
        check_removable(request.app.state.images_env, rights, name)
