"""List and inspect plugins."""

from __future__ import annotations

from engine.plugins.core.options import resolve_settings
from engine.plugins.core.record import PluginRecord
from engine.plugins.env import PluginsEnv
from skep.api.filters import Filters
from skep.api.types.plugins import PluginInspect


def list_plugins(env: PluginsEnv, filters: Filters) -> list[PluginInspect]:
    """Return the managed plugins that pass the filters. Errors: InvalidFilter."""
    filters.check({"capability", "enabled", "enable"})  # the API reference says `enable`
    states = {filters.flag("enabled"), filters.flag("enable")} - {None}
    capabilities = {capability.lower() for capability in filters.get("capability", ())}
    return [
        to_api(record)
        for record in env.store.all()
        if states <= {record.is_enabled}
        and (not capabilities or capabilities.intersection(record.capabilities))
    ]


def to_api(record: PluginRecord) -> PluginInspect:
    """Return a plugin as the API shows it."""
    return PluginInspect(
        Id=record.id,
        Name=record.name,
        Enabled=record.is_enabled,
        Settings=resolve_settings(record),
        PluginReference=record.content.reference,
        Config=record.config,
    )
