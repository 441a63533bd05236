"""The keeper: a watchdog that repairs the host's network state when other programs change it.

It reacts to the kernel's notifications, and does not poll.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from enum import StrEnum
from typing import Final, Never

import structlog

from engine.keeper.core.history import RepairHistory
from engine.networks.ports.network import RepairResult
from skep.api.errors import SkepError
from skep.api.types.monitoring.node_health import NodeProblem
from skep.process.clock import Clock
from skep.process.tasks import cancel, wait_first

log = structlog.get_logger(__name__)

Repair = Callable[[], Awaitable[RepairResult]]


class StateKind(StrEnum):
    """A kind of kernel state that is watched and repaired. The values are used in messages."""

    TABLES = "the nftables tables"
    ACCEPT_RULES = "the accept rules in the host's forward chains"
    LINKS = "the bridges and their links"
    PARENTS = "the parents of macvlan and ipvlan networks"
    FORWARDING = "IP forwarding"
    IPSEC = "the IPsec states and policies"
    SANDBOXES = "the containers' networks"
    WIREGUARD = "the WireGuard interface"


# The log event for a successful repair. The event for accept rules does not say "restored", because
# these rules are also added to newly created chains.
_EVENTS: Final = {
    StateKind.TABLES: "firewall.restored",
    StateKind.ACCEPT_RULES: "firewall.foreign_chains_opened",
}
# Debounce delay: one command causes a burst of notifications.
_DEBOUNCE_S: Final = 0.02
# A longer delay: firewalls add their rules one at a time, and each check reads the whole ruleset.
_ACCEPT_RULES_DEBOUNCE_S: Final = 0.3
# Pause after a failure, since a partial repair may itself trigger notifications.
_FAILURE_PAUSE_S: Final = 0.2


class Keeper:
    """Repairs each kind of state in its own task, so that a slow repair cannot delay the others."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._changed = {kind: asyncio.Event() for kind in StateKind}
        # A failure to add the accept rules is only a warning, because the host firewall's own
        # rules may already allow traffic on the bridges.
        self._histories = {
            kind: RepairHistory(is_error=kind is not StateKind.ACCEPT_RULES) for kind in StateKind
        }
        self._histories[StateKind.SANDBOXES].remedy = "if that does not help, restart the container"
        self._histories[StateKind.WIREGUARD].reports_failures = False  # WireGuard reports them
        self._unwatched: dict[StateKind, NodeProblem] = {}
        self._tasks: list[asyncio.Task[Never]] = []

    def notify(self, kind: StateKind) -> None:
        """Schedule a check. Checks requested before `start` are deferred until then."""
        self._changed[kind].set()

    def report_unwatched(self, kind: StateKind, reason: str) -> None:
        """Record that the kernel sends no notifications for this kind of state."""
        log.warning("network.not_watched", part=kind, error=reason)
        message = f"Skep will not notice if another program changes {kind}: {reason}"
        self._unwatched[kind] = NodeProblem(
            reason="network-state-unwatched", message=message, is_error=False
        )

    def report_watched(self, kind: StateKind) -> None:
        """Undo `report_unwatched`, if it was called."""
        self._unwatched.pop(kind, None)

    def start(self, repairs: Mapping[StateKind, Repair]) -> None:
        """Start a repair task for each kind of state."""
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

    async def _run_repair_loop(self, kind: StateKind, repair: Repair) -> Never:
        changed, history = self._changed[kind], self._histories[kind]
        last_failed: Mapping[str, str] = {}
        while True:
            if (delay_s := history.retry_delay_s) is None:
                await changed.wait()
            else:
                await wait_first(changed.wait(), self._clock.sleep(delay_s))
            await self._clock.sleep(
                _ACCEPT_RULES_DEBOUNCE_S if kind is StateKind.ACCEPT_RULES else _DEBOUNCE_S
            )
            changed.clear()
            restored, failed = await _try_repair(kind, repair)
            # Stop logging repairs that another program keeps undoing, and log each failure once.
            to_log = [name for name in restored if not history.is_contested(name)]
            history.record(restored, failed, self._clock.now_s())
            if to_log:
                log.warning(_EVENTS.get(kind, "network.restored"), objects=to_log)
            if contested := [name for name in to_log if history.is_contested(name)]:
                log.warning("network.contested", objects=contested)
            if failed and failed != last_failed:
                log.error("network.not_restored", errors=dict(failed))
            last_failed = failed
            await self._clock.sleep(
                max(history.pause_s(restored), _FAILURE_PAUSE_S if failed else 0)
            )


async def _try_repair(kind: StateKind, repair: Repair) -> RepairResult:
    try:
        return await repair()
    except SkepError as error:
        return RepairResult(failed={kind.value: error.message})
    except Exception as error:
        log.exception("network.repair_crashed", part=kind)
        return RepairResult(failed={kind.value: repr(error)})
