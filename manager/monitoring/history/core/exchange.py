"""The messages by which two managers give each other the steps that they lack."""

from __future__ import annotations

from contextlib import suppress

from manager.monitoring.history.core.codec import decode_step, encode_step
from manager.reporting.history import History, is_retained
from protos.skep.v1.history_pb2 import HistoryMessage, StepSummary

# Raft shares the link, so a manager that catches up gets the steps in small portions.
_BATCH_BYTES = 512 << 10


def build_message(history: History, now_s: float, peer: HistoryMessage | None) -> HistoryMessage:
    """Return this manager's list of steps, with the newest of those that the peer lacks.

    peer:  the peer's last message; without one, no steps are sent.
    """
    message = HistoryMessage(
        time_s=int(now_s),
        known=[
            StepSummary(step_s=step.step_s, start_s=step.start_s, covered_s=step.covered_s)
            for step in history
        ],
    )
    if peer is None:
        return message
    covered = {(known.step_s, known.start_s): known.covered_s for known in peer.known}
    size = 0
    for step in sorted(history, key=lambda step: -step.start_s):
        if step.covered_s > covered.get(step.key, 0) and is_retained(step.key, peer.time_s):
            message.steps.append(encode_step(step))
            if (size := size + len(message.steps[-1])) >= _BATCH_BYTES:
                break
    return message


def accept_steps(history: History, now_s: float, message: HistoryMessage) -> None:
    """Add the steps of a peer's message, except those that a newer release has encoded."""
    for data in message.steps:
        with suppress(ValueError):
            history.add(decode_step(data), now_s)


def count_covered_s(message: HistoryMessage) -> int:
    """Return the time that a manager's steps cover. It grows with each step that it accepts."""
    return sum(known.covered_s for known in message.known)
