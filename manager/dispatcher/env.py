"""The dispatcher's dependencies."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass

from manager.dispatcher.core.session_info import WeightedPeer
from manager.overload.feature import OverloadEnv
from manager.reporting.history import History


@dataclass(frozen=True, kw_only=True)
class DispatcherEnv(OverloadEnv):
    """The environment of the sessions.

    get_leader:            returns the leader's address, or None if it is unknown.
    unreachable_managers:  returns the nodes whose Raft members do not respond to the leader.
    is_host_up:            probes whether a host is up, even if its daemon is not running.
    """

    get_leader: Callable[[], WeightedPeer | None]
    unreachable_managers: Callable[[], Collection[str]]
    is_host_up: Callable[[str], Awaitable[bool | None]]
    history: History
