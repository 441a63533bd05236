"""List services."""

from __future__ import annotations

from api.filters import Filters
from api.types.services import Service, ServiceMode
from api.types.tasks import RuntimeType
from manager.cluster.env import ClusterEnv
from manager.cluster.object_filters import NameFilters
from manager.cluster.services.render import compute_service_status, to_api
from manager.core.objects.owners import get_owner
from manager.core.objects.service import Service as StoredService


async def list_services(env: ClusterEnv, filters: Filters, *, with_status: bool) -> list[Service]:
    """Return the matching services; `with_status` adds their task counts.

    Errors:  InvalidFilter.
    """
    name_filters = NameFilters(filters, extra_filters=("mode", "runtime"))
    modes = filters.get("mode", ())
    runtimes = filters.get("runtime", ()) or (RuntimeType.CONTAINER.value,)
    view = env.store.view()

    def render(service: StoredService) -> Service:
        status = None
        if with_status:
            status = compute_service_status(service, view.tasks.by(service=service.id), view.nodes)
        rendered = to_api(service, view.networks, status=status)
        return env.redactor.hide(rendered, "service", get_owner(service))

    return [
        render(service)
        for service in view.services
        if not service.is_removed
        and name_filters.matches(service.id, service.spec.Name, service.spec.Labels)
        and (not modes or get_mode_name(service.spec.Mode) in modes)
        and (service.spec.TaskTemplate.Runtime or RuntimeType.CONTAINER) in runtimes
    ]


def get_mode_name(mode: ServiceMode) -> str:
    """Return the name of a service mode, as used in the `mode` filter."""
    if mode.Global is not None:
        return "global"
    if mode.ReplicatedJob is not None:
        return "replicated-job"
    return "replicated" if mode.GlobalJob is None else "global-job"
