"""The History gRPC service: exchanges steps with a follower."""

from __future__ import annotations

from manager.monitoring.history.core.exchange import accept_steps, build_message
from manager.reporting.history import History
from protos.skep.v1.history_pb2 import HistoryMessage
from skep.process.clock import Clock
from skep.process.times import SECOND_NS
from skep.transport.server import ServerCall


class HistoryService:
    """Serves this manager's history. A deposed leader may answer too, since steps never change."""

    def __init__(self, history: History, clock: Clock) -> None:
        self._history = history
        self._clock = clock

    def Exchange(self, request: HistoryMessage, context: ServerCall) -> HistoryMessage:
        """Accept the caller's steps, and return some that it lacks."""
        now_s = self._clock.now_ns() / SECOND_NS
        accept_steps(self._history, now_s, request)
        return build_message(self._history, now_s, request)
