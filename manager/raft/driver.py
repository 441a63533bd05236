"""The Ready loop: pass the Raft core's output to disk, network and state machine."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Sequence

import structlog

from manager.raft.applier import Applier
from manager.raft.core.errors import MessageRefused, ProposalDropped, ProposalTooLarge
from manager.raft.core.messages import LOCAL_APPEND, LOCAL_APPLY, Message
from manager.raft.core.raft import Raft
from manager.raft.core.ready import Ready
from manager.raft.core.status import RaftRole
from manager.raft.writer import LogWriter

log = structlog.get_logger(__name__)

_TIME_SLICE_S = 0.01


class RaftDriver:
    """Drives the Raft core from event loop callbacks, splitting long work into time slices."""

    def __init__(
        self,
        raft_id: int,
        raft: Raft,
        writer: LogWriter,
        applier: Applier,
        send: Callable[[Message], None],
        on_state: Callable[[Ready], None],
        on_failure: Callable[[BaseException], None],
    ) -> None:
        """Create a driver.

        send:        sends a message to another member.
        on_state:    called with each Ready that has a new soft state or read states.
        on_failure:  called with an error that stops the driver.
        """
        self._raft_id = raft_id
        self._raft = raft
        self._writer = writer
        self._applier = applier
        self._send = send
        self._on_state = on_state
        self._on_failure = on_failure
        self._is_scheduled = False
        self._is_processing = False
        self._has_stopped = False
        self._is_leader = False

    def wake(self) -> None:
        """Schedule processing of the core's output."""
        if not self._is_scheduled and not self._has_stopped:
            self._is_scheduled = True
            asyncio.get_running_loop().call_soon(self._process_if_scheduled)

    def process_now(self) -> None:
        """Process the core's output immediately, to save an event loop iteration.

        A re-entrant call only schedules the processing.
        """
        if self._is_processing:
            self.wake()
        else:
            self._process()

    def stop(self) -> None:
        """Stop processing permanently."""
        self._has_stopped = True

    def deliver(self, message: Message) -> None:
        """Route a message to the local Raft core, or to the addressed peer.

        Unless processing is already under way, the caller must call `process_now` afterwards.
        """
        if message.to == self._raft_id:
            self._step(message)
        else:
            self._send(message)

    def receive(self, messages: Sequence[Message]) -> None:
        """Pass a peer's messages to the Raft core, and process its output."""
        for message in messages:
            self.deliver(message)
        if not self._is_scheduled:  # or else each incoming batch could block for a time slice
            self.process_now()

    def _step(self, message: Message) -> None:
        """Pass a message to the Raft core; log and drop invalid messages."""
        try:
            self._raft.step(message)
        except MessageRefused as error:
            log.info("raft.message_refused", reason=error.message, sender=message.sender)
        except (ProposalDropped, ProposalTooLarge) as error:
            log.debug("raft.forwarded_proposal_dropped", reason=error.message)

    def tick(self) -> None:
        """Advance the core's clock by one tick."""
        self._raft.tick()
        self.wake()

    def _process_if_scheduled(self) -> None:
        if self._is_scheduled:
            self._process()

    def _process(self) -> None:
        self._is_scheduled = False
        if self._has_stopped:
            return
        deadline_s = time.monotonic() + _TIME_SLICE_S
        self._is_processing = True
        try:
            while self._process_one():
                if time.monotonic() >= deadline_s:
                    self.wake()
                    return
            self._is_scheduled = False  # this loop has also handled any intervening `wake`
        except BaseException as error:
            self._has_stopped = True
            self._on_failure(error)
            if not isinstance(error, Exception):
                raise
        finally:
            self._is_processing = False

    def _process_one(self) -> bool:
        """Handle one Ready, or apply one batch; return False when nothing is left."""
        if not self._raft.has_ready():
            return not self._should_write_first() and self._applier.step()
        ready = self._raft.ready()
        if ready.soft_state:
            self._is_leader = ready.soft_state.role is RaftRole.LEADER
        for message in ready.messages:
            if message.to == LOCAL_APPEND:
                self._writer.put(message)
            elif message.to == LOCAL_APPLY:
                self._applier.put(message)
            else:
                self._send(message)
        if ready.soft_state or ready.read_states:
            self._on_state(ready)
        return True

    def _should_write_first(self) -> bool:
        """Return whether a follower should postpone applying until its log write has finished.

        An append message often also commits the previous entry. Clients wait for the follower to
        write the new entry, not to apply the old one. A backlog of entries is never postponed.
        """
        return not self._is_leader and self._writer.is_busy and self._applier.backlog == 1
