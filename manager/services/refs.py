"""Find a service by reference."""

from __future__ import annotations

from manager.state.core.query import Rows
from manager.state.core.tables import SERVICES
from manager.state.objects.service import Service
from manager.state.refs import resolve
from skep.api.cluster_errors import NoSuchService


def resolve_service(rows: Rows[Service], ref: str) -> Service:
    """Return the service with this id, name or id prefix, unless it was removed.

    Errors:  NoSuchService, AmbiguousRef.
    """
    service = resolve(SERVICES, rows, ref)
    if service.is_removed:
        raise NoSuchService(ref)
    return service
