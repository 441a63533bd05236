"""Select the services whose requests a caller wants and may see, and name them in entries."""

from __future__ import annotations

from msgspec import Struct
from msgspec.structs import replace

from manager.state.core.query import View
from manager.state.objects.owners import get_owner
from manager.state.queries.stacks import NoSuchStack, list_services
from manager.state.refs import resolve_service
from skep.api.access.request import AuditedObject
from skep.api.errors import NotFound
from skep.api.types.monitoring.traffic import GatewayLogEntry
from skep.process.printable import sanitize_line


class ServiceSelection(Struct, frozen=True, kw_only=True):
    """The services of a query. Its methods take the caller's view, which hides other scopes.

    sees_all: the caller may read logs in the whole cluster, so also those of removed services and
              of requests that matched no service.
    """

    sees_all: bool
    stack: str = ""
    service_ids: frozenset[str] = frozenset()

    def list_ids(self, view: View) -> list[str] | None:
        """Return the ids of the services as they are now; None to read every request."""
        if self.service_ids:
            return sorted(self.service_ids)
        if self.stack:
            return [service.id for service in list_services(view, self.stack)]
        return None if self.sees_all else [service.id for service in view.services]

    def list_audited(self, view: View) -> list[AuditedObject]:
        """Return one object for each stack that is read; none for a read of the whole cluster."""
        by_stack: dict[str, list[str]] = {}
        for service in map(view.services.require, self.list_ids(view) or ()):
            by_stack.setdefault(get_owner(service), []).append(service.spec.Name)
        return [
            AuditedObject(",".join(sorted(names)) if self.service_ids else stack, stack)
            for stack, names in by_stack.items()
        ]

    def add_names(self, view: View, entry: GatewayLogEntry) -> GatewayLogEntry | None:
        """Return a node's entry with its names; None if the caller may not see it."""
        if entry.Warning or entry.Error:
            return GatewayLogEntry(
                Time=entry.Time, Node=entry.Node, Warning=entry.Warning, Error=entry.Error
            )
        if (service := view.services.get(entry.ServiceID)) is None and not self.sees_all:
            return None
        name = entry.ServiceID if service is None else service.spec.Name
        task = view.tasks.get(entry.TaskID)
        task_name = task.slot_name if task is not None and task.slot else name
        return replace(entry, Service=name, Task=task_name if entry.TaskID else "")


def select_services(view: View, refs: list[str], stack: str, *, sees_all: bool) -> ServiceSelection:
    """Resolve a query's services, whose names may lack the stack's prefix. Errors: NotFound."""
    if not stack:
        ids = frozenset(resolve_service(view.services, ref).id for ref in refs)
        return ServiceSelection(sees_all=sees_all, service_ids=ids)
    by_name = {service.spec.Name: service.id for service in list_services(view, stack)}
    if not by_name:
        raise NoSuchStack(stack)
    by_name |= {name.removeprefix(f"{stack}_"): id_ for name, id_ in by_name.items()}
    if unknown := [ref for ref in refs if ref not in by_name]:
        raise NotFound(f"stack {stack} has no service {sanitize_line(unknown[0])}")
    ids = frozenset(by_name[ref] for ref in refs)
    return ServiceSelection(sees_all=sees_all, stack=stack, service_ids=ids)
