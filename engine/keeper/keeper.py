"""Repair the host's network state whenever the kernel reports a change, without polling."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from enum import StrEnum
from typing import Final, Never

import structlog

from engine.keeper.core.history import RepairHistory
from engine.ports.network import Repairs
from skep.api.errors import SkepError
from skep.api.types.node_health import NodeProblem
from skep.process.clock import Clock
from skep.process.tasks import cancel, wait_first

log = structlog.get_logger(__name__)

Repair = Callable[[], Awaitable[Repairs]]


class Part(StrEnum):
    """A kind of kernel state that is watched and repaired. The values are used in messages."""

    TABLES = "the nftables tables"
    ACCEPT_RULES = "the accept rules in the host's forward chains"
    LINKS = "the bridges and their links"
    PARENTS = "the parents of macvlan and ipvlan networks"
    FORWARDING = "IP forwarding"
    IPSEC = "the IPsec states and policies"
    SANDBOXES = "the containers' networks"


# The log event for a successful repair. The event for accept rules does not say "restored", because
# these rules are also added to newly created chains.
_EVENTS: Final = {
    Part.TABLES: "firewall.restored",
    Part.ACCEPT_RULES: "firewall.foreign_chains_opened",
}
# Debounce delay: one command causes a burst of notifications.
_DEBOUNCE_S: Final = 0.02
# A longer delay: firewalls add their rules one at a time, and each check reads the whole ruleset.
_ACCEPT_RULES_DEBOUNCE_S: Final = 0.3
# Pause after a failure, since a partial repair may itself trigger notifications.
_FAILURE_PAUSE_S: Final = 0.2


class Keeper:
    """Repairs each kind of state in a separate task, so that a slow repair blocks no others."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._changed = {part: asyncio.Event() for part in Part}
        # Rejected accept rules are only a warning: the firewall's own rules may allow the bridges.
        self._histories = {
            part: RepairHistory(is_error=part is not Part.ACCEPT_RULES) for part in Part
        }
        self._histories[Part.SANDBOXES].remedy = "if that does not help, restart the container"
        self._unwatched: dict[Part, NodeProblem] = {}
        self._tasks: list[asyncio.Task[Never]] = []

    def notify(self, part: Part) -> None:
        """Schedule a check of a part. Checks requested before `start` are deferred until then."""
        self._changed[part].set()

    def report_unwatched(self, part: Part, reason: str) -> None:
        """Record that the kernel sends no notifications for a part."""
        log.warning("network.not_watched", part=part.value, error=reason)
        message = f"Skep will not notice if another program changes {part}: {reason}"
        self._unwatched[part] = NodeProblem(
            reason="network-state-unwatched", message=message, is_error=False
        )

    def report_watched(self, part: Part) -> None:
        """Undo `report_unwatched`, if it was called."""
        self._unwatched.pop(part, None)

    def start(self, repairs: Mapping[Part, Repair]) -> None:
        """Start a repair task for each part."""
        self._tasks = [
            asyncio.create_task(self._run_repair_loop(*item)) for item in repairs.items()
        ]

    async def close(self) -> None:
        """Stop repairing."""
        await cancel(*self._tasks)

    def list_problems(self) -> list[NodeProblem]:
        """Return the current problems, without any I/O."""
        now_s = self._clock.now_s()
        histories = self._histories.values()
        problems = [problem for history in histories for problem in history.list_problems(now_s)]
        return [*problems, *self._unwatched.values()]

    async def _run_repair_loop(self, part: Part, repair: Repair) -> Never:
        changed, history = self._changed[part], self._histories[part]
        last_failed: Mapping[str, str] = {}
        while True:
            if (delay_s := history.retry_delay_s) is None:
                await changed.wait()
            else:
                await wait_first(changed.wait(), self._clock.sleep(delay_s))
            await self._clock.sleep(
                _ACCEPT_RULES_DEBOUNCE_S if part is Part.ACCEPT_RULES else _DEBOUNCE_S
            )
            changed.clear()
            restored, failed = await _try_repair(part, repair)
            # Stop logging repairs that another program keeps undoing, and log each failure once.
            to_log = [name for name in restored if not history.is_contested(name)]
            history.record(restored, failed, self._clock.now_s())
            if to_log:
                log.warning(_EVENTS.get(part, "network.restored"), objects=to_log)
            if contested := [name for name in to_log if history.is_contested(name)]:
                log.warning("network.contested", objects=contested)
            if failed and failed != last_failed:
                log.error("network.not_restored", errors=dict(failed))
            last_failed = failed
            await self._clock.sleep(
                max(history.pause_s(restored), _FAILURE_PAUSE_S if failed else 0)
            )


async def _try_repair(part: Part, repair: Repair) -> Repairs:
    try:
        return await repair()
    except SkepError as error:
        return Repairs(failed={part.value: error.message})
    except Exception as error:
        log.exception("network.repair_crashed", part=part.value)
        return Repairs(failed={part.value: repr(error)})
