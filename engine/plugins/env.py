"""The dependencies of the operations on managed plugins."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass, field
from typing import Protocol

from engine.events.bus import EventBus
from engine.plugins.core.record import PluginRecord
from engine.plugins.disk import PluginDisk
from engine.plugins.store import PluginStore
from engine.settings import LiveSettings
from skep.api.references import Reference
from skep.api.types.registry import AuthConfig
from skep.process.clock import Clock
from skep.registry.core.manifest import OciPlatform
from skep.registry.port import Registry


class PluginRunner(Protocol):
    """Runs the processes of plugins, which outlive the daemon."""

    async def start(self, record: PluginRecord) -> None:
        """Start a process, replacing any earlier one but keeping its mounts. Errors: SkepError."""

    def is_running(self, record: PluginRecord) -> bool:
        """Return whether the plugin has a process."""

    def is_listening(self, record: PluginRecord) -> bool:
        """Return whether the plugin's socket accepts a connection."""

    async def wait(self, record: PluginRecord) -> str:
        """Wait until the process has exited, and return the reason."""

    async def stop(self, record: PluginRecord) -> None:
        """Stop the process, if any, and release the mounts. Safe to call after a failed `start`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PluginsEnv:
    """The dependencies of the operations on managed plugins.

    check_trust:     verifies a plugin's signature; see `TrustEnforcer.check_plugin`.
    list_consumers:  returns the objects, such as volumes, that use a plugin by any of its names.
    supervisors:     the supervisor task of each enabled plugin, by plugin id.
    """

    settings: LiveSettings
    store: PluginStore
    disk: PluginDisk
    runner: PluginRunner
    registry: Registry
    platform: OciPlatform
    events: EventBus
    clock: Clock
    check_trust: Callable[[Reference, str, AuthConfig | None], Awaitable[list[str]]]
    list_consumers: Callable[[Collection[str]], list[str]]
    notify: Callable[[], None]
    supervisors: dict[str, asyncio.Task[None]] = field(default_factory=dict)


def publish_event(env: PluginsEnv, record: PluginRecord, action: str) -> None:
    """Publish a plugin's event, and notify the catalog's subscribers."""
    env.events.publish("plugin", action, record.id, {"name": record.name})
    env.notify()
