"""Run the consensus core: pass its output to disk, network and state machine until none is left."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Protocol

import structlog

from manager.core.raft.errors import MessageRefused, ProposalDropped, ProposalTooLarge
from manager.core.raft.messages import LOCAL_APPEND, LOCAL_APPLY, Message
from manager.core.raft.raft import Raft
from manager.core.raft.ready import Ready

log = structlog.get_logger(__name__)

_TURN_LIMIT_S = 0.01


class StorageWorker(Protocol):
    """Handles storage messages; its responses return through `deliver`."""

    def put(self, message: Message) -> None:
        """Queue a message."""
        ...


class ApplyWorker(StorageWorker, Protocol):
    """Applies what is committed."""

    def step(self) -> bool:
        """Apply the next batch; return False if nothing is queued."""
        ...


class RaftDriver:
    """Runs one core. A turn is one callback of the event loop; a long one continues in the next."""

    def __init__(
        self,
        raft_id: int,
        raft: Raft,
        writer: StorageWorker,
        applier: ApplyWorker,
        send: Callable[[Message], None],
        on_news: Callable[[Ready], None],
        on_failure: Callable[[BaseException], None],
    ) -> None:
        """Create a driver.

        send:        carries messages to other members.
        on_news:     called with changed leadership and confirmed reads.
        on_failure:  called with an error that ends all turns.
        """
        self._raft_id = raft_id
        self._raft = raft
        self._writer = writer
        self._applier = applier
        self._send = send
        self._on_news = on_news
        self._on_failure = on_failure
        self._is_due = False
        self._is_turning = False
        self._has_stopped = False

    def wake(self) -> None:
        """Schedule a turn."""
        if not self._is_due and not self._has_stopped:
            self._is_due = True
            asyncio.get_running_loop().call_soon(self._turn_if_due)

    def go(self) -> None:
        """Take a turn now, to save a round of the event loop; schedule one if a turn is running."""
        if self._is_turning:
            self.wake()
        else:
            self._turn()

    def stop(self) -> None:
        """End all turns."""
        self._has_stopped = True

    def deliver(self, message: Message) -> None:
        """Pass a storage worker's response to the core, or send it to its member."""
        if message.to == self._raft_id:
            self.step(message)
        else:
            self._send(message)

    def step(self, message: Message) -> None:
        """Pass a message to the core; log and drop messages that no correct member sends."""
        try:
            self._raft.step(message)
        except MessageRefused as error:
            log.info("raft.message_refused", reason=error.message, sender=message.sender)
        except (ProposalDropped, ProposalTooLarge) as error:
            log.debug("raft.forwarded_proposal_dropped", reason=error.message)
        self.wake()

    def tick(self) -> None:
        """Advance the core's clock by one tick."""
        self._raft.tick()
        self.wake()

    def _turn_if_due(self) -> None:
        if self._is_due:
            self._turn()

    def _turn(self) -> None:
        self._is_due = False
        if self._has_stopped:
            return
        deadline_s = time.monotonic() + _TURN_LIMIT_S
        self._is_turning = True
        try:
            while self._do_some():
                if time.monotonic() >= deadline_s:
                    self.wake()
                    return
        except BaseException as error:
            self._has_stopped = True
            self._on_failure(error)
            if not isinstance(error, Exception):
                raise
        finally:
            self._is_turning = False

    def _do_some(self) -> bool:
        """Do the next part of a turn; return False when nothing is left."""
        if not self._raft.has_ready():
            return self._applier.step()
        ready = self._raft.ready()
        for message in ready.messages:
            match message.to:
                case to if to == LOCAL_APPEND:
                    self._writer.put(message)
                case to if to == LOCAL_APPLY:
                    self._applier.put(message)
                case _:
                    self._send(message)
        if ready.soft_state or ready.read_states:
            self._on_news(ready)
        return True
