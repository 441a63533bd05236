"""The finding about a declared database whose server does not have its settings."""

from __future__ import annotations

from collections.abc import Iterator

from manager.orchestrator.core.updater import is_update_paused, is_updating
from manager.reporting.finding import FindingSubject
from manager.state.core.query import View
from manager.state.objects.service import Service
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.database_settings import (
    describe_unapplied_settings,
    get_settings_deadline_ns,
)
from skep.api.behavior_changes.v0_6 import UNAPPLIED_SETTINGS
from skep.api.types.monitoring.overview import Finding, FindingLevel


def check_settings(view: View, service: Service, now_ns: int) -> Iterator[Finding]:
    """Report the settings that are not in effect, once the servers have had time to apply them."""
    if not (message := describe_unapplied_settings(view, service)):
        return
    is_changing = is_updating(service) and not is_update_paused(service)
    is_early = is_changing or now_ns < get_settings_deadline_ns(view, service)
    if not is_early and not is_change_disabled(view, UNAPPLIED_SETTINGS):
        name = service.spec.Name
        yield FindingSubject("service", name).report(
            FindingLevel.WARNING, "unapplied-settings", message, f"skep service logs {name}"
        )
