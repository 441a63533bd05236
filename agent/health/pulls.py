"""Detect tasks' image pulls that hang. A slow pull that still receives bytes is not a fault."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Never

from skep.api.types.node_health import NodeProblem
from skep.api.types.tasks import WAITS_FOR_REGISTRY
from skep.process.clock import Clock
from skep.registry.session import RegistryActivity

# Checks are counted instead of seconds, so that a stall of this node is not blamed on the registry.
_CHECK_INTERVAL_S: Final = 1.0
_MAX_SILENT_CHECKS: Final = 10


class PullWatch:
    """Tracks the unresponsive registries that the node's tasks wait for."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._silent_hosts: dict[object, str] = {}

    async def watch(self, activity: RegistryActivity, set_notice: Callable[[str], None]) -> Never:
        """Set a task's notice while the registry is unresponsive; clear it when cancelled."""
        key, answer_count, silent_checks = object(), activity.answer_count, 0
        try:
            while True:
                await self._clock.sleep(_CHECK_INTERVAL_S)
                if activity.answer_count != answer_count:
                    answer_count, silent_checks = activity.answer_count, 0
                    if self._silent_hosts.pop(key, None):
                        set_notice("")
                elif activity.awaited_hosts:
                    silent_checks += 1
                    host = activity.awaited_hosts[0]
                    if silent_checks >= _MAX_SILENT_CHECKS and self._silent_hosts.get(key) != host:
                        self._silent_hosts[key] = host
                        set_notice(f"{WAITS_FOR_REGISTRY} {host} does not answer")
        finally:
            if self._silent_hosts.pop(key, None):
                set_notice("")

    def list_problems(self) -> list[NodeProblem]:
        """Return a problem for each silent registry."""
        return [
            NodeProblem(
                reason="registry-silent",
                message=f"new tasks wait for their image, because the registry {host} does not "
                "answer: check the registry, and the node's DNS, firewall and proxy",
            )
            for host in sorted(set(self._silent_hosts.values()))
        ]
