"""Check and activate the jobs that `clean-with` names."""

from __future__ import annotations

from collections.abc import Collection

from skep.api.labels.table.services import CLEANS_DATA
from skep.client.compose.core.failover_conflicts import get_labels
from skep.client.compose.core.report import Report
from skep.client.compose.core.values import Section


def activate_cleaning_jobs(model: Section, names: Collection[str], report: Report) -> None:
    """Deploy these jobs whatever their profiles. Errors: ComposeError."""
    services = model.get("services", {})
    for name in names:
        if name not in services:
            text = f"clean-with names {name}, which is no service{report.suggest(name, services)}"
            report.reject(model.locate("services"), text)
        elif not CLEANS_DATA.read(get_labels(services[name])):
            # Without the label, any deploy of the service would run it, also in production.
            text = "clean-with names this service: give it `x-skep: {cleans-data: true}`"
            report.reject(services.locate(name), text)
        else:
            services[name] = services[name].copy()
            services[name].pop("profiles", None)
    if names:
        report.check()
