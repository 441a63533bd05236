"""The inventory's part of `skep status`: data that was left behind, and data at risk."""

from __future__ import annotations

from collections.abc import Iterator

from manager.inventory.core.mounts import has_named_volumes
from manager.orchestrator.data_loss.core.hazards import find_left_data, format_adoption, list_risks
from manager.reporting.finding import FindingSubject
from manager.state.core.query import View
from manager.state.objects.service import Service
from skep.api.types.hazards import Hazard
from skep.api.types.overview import Finding, FindingLevel


def check_left_data(view: View) -> Iterator[Finding]:
    """Report the services that run beside another copy of their volume."""
    for service in _list_services_with_volumes(view):
        if (hazard := find_left_data(view, service)) is not None:
            yield FindingSubject("service", service.spec.Name).report(
                FindingLevel.WARNING,
                "data-left-behind",
                f"{hazard.Message}: adopt the right copy, or remove the other",
                format_adoption(service, "NODE"),
            )


def list_cluster_risks(view: View) -> list[Hazard]:
    """Return the hazards that have not caused a loss yet, and so do not count as problems."""
    return list_risks(view, _list_services_with_volumes(view))


def _list_services_with_volumes(view: View) -> list[Service]:
    services = (s for s in view.services.scan() if has_named_volumes(s.spec.TaskTemplate))
    return sorted(services, key=lambda service: service.spec.Name)
