"""Select the services of the active profiles, and convert `depends_on` to a Skep label."""

from __future__ import annotations

import graphlib
import re
from collections.abc import Collection, Mapping
from typing import Final

from skep.client.compose.core.report import Location, Report
from skep.client.compose.core.values import Section

COMPLETE: Final = "complete"
_CONDITIONS: Final = {"service_healthy": "healthy", "service_completed_successfully": COMPLETE}


def is_active(service: Section, profiles: Collection[str]) -> bool:
    """Return whether a service has no profiles, or belongs to an active profile."""
    service_profiles = service.get("profiles")
    return (
        not service_profiles
        or "*" in profiles
        or any(profile in profiles for profile in service_profiles)
    )


def resolve_dependencies(
    services: Mapping[str, Section], inactive: Collection[str], report: Report
) -> dict[str, dict[str, str]]:
    """Return each service's dependency conditions, omitting unsatisfiable dependencies."""
    graph: dict[str, dict[str, str]] = {name: {} for name in services}
    for name, service in services.items():
        for target, dependency in service.get("depends_on", {}).items():
            location = service["depends_on"].locate(target)
            if target in services and _has_no_replicas(services[target]):
                report.warn(location, f"ignored: {target} has no replicas")
            elif target in services:
                graph[name][target] = _CONDITIONS.get(dependency.get("condition"), "started")
            elif not dependency.get("required", True):
                report.warn(location, f"ignored: the optional service {target} is not deployed")
            elif target in inactive:
                report.reject(location, f"no profile of {target} is active: add one with --profile")
            else:
                _report_invalid(
                    location,
                    f"there is no service {target}{report.suggest(target, services)}",
                    report,
                )
    if cycle := _find_cycle(graph):
        text = f"these services depend on one another: {' -> '.join(cycle)}"
        _report_invalid(
            services[cycle[0]].locate("depends_on"), text, report, "all depends_on are ignored"
        )
        return {name: {} for name in services}
    return graph


def _has_no_replicas(service: Section) -> bool:
    return 0 in (service.get("scale"), service.get("deploy", {}).get("replicas"))


def _find_cycle(graph: Mapping[str, Collection[str]]) -> list[str]:
    try:
        graphlib.TopologicalSorter(graph).prepare()
    except graphlib.CycleError as error:
        return list(reversed(error.args[1]))
    return []


def _report_invalid(location: Location, text: str, report: Report, effect: str = "ignored") -> None:
    """Report an invalid dependency: an error in the Compose dialect, and otherwise a warning."""
    if report.is_compose:
        report.reject(location, text)
    else:
        report.warn(location, f"{effect}: {text}")


def list_label_entries(conditions: Mapping[str, str], user_label: str) -> list[str]:
    """Return the entries to add to the dependency label. The user's own entries take precedence."""
    user_entries = set(re.findall(r"(?<![\w:-])[\w-]+", user_label))
    return [f"{name}:{conditions[name]}" for name in sorted(conditions) if name not in user_entries]
