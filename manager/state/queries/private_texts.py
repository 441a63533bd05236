"""Find the private values of services, which a task's error may quote."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from manager.state.core.query import View
from manager.state.objects.service import Service
from manager.state.queries.revisions import revisions_of
from skep.api.private_texts import list_fields, list_private_texts
from skep.api.types.services import ServiceSpec

_RECENT_REVISIONS: Final = 3
"""After a rollback, the failed spec is no longer the newest."""


def collect_private_texts(view: View, services: Iterable[Service]) -> set[str]:
    """Return the private values in the present and recent specs of some services."""
    specs = (spec for service in services for spec in _iter_recent_specs(view, service))
    return list_private_texts(list_fields(specs))


def _iter_recent_specs(view: View, service: Service) -> Iterator[ServiceSpec]:
    yield from filter(None, (service.spec, service.previous_spec))
    yield from (revision.spec for revision in revisions_of(view, service.id)[-_RECENT_REVISIONS:])
