"""Inspect a service."""

from __future__ import annotations

from manager.routing.env import ClusterEnv
from manager.services.render import to_api
from manager.state.refs import resolve_service
from skep.api.types.services import Service


async def inspect_service(env: ClusterEnv, ref: str, *, insert_defaults: bool) -> Service:
    """Return the service with this id, name or id prefix. Errors: NoSuchService, AmbiguousRef."""
    view = env.store.view()
    service = resolve_service(view.services, ref)
    return to_api(
        service, view.unfiltered.networks, env.store.now_ns(), insert_defaults=insert_defaults
    )
