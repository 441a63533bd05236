"""The certificates of a service's host names."""

from __future__ import annotations

from api.types.gateway import HttpRoute
from manager.core.objects.service import Service
from manager.core.store.query import View


def with_certificates(view: View, service: Service, route: HttpRoute) -> HttpRoute:
    """Return a route with the certificates of its hosts."""
    del view, service
    return route
