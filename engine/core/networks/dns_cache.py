"""Cache DNS answers: containers repeat queries for a few names."""

from __future__ import annotations

from engine.core.networks.dns import DnsDirectory, DnsView, Forward, answer_query

LIMIT = 256


class AnswerCache:
    """One container's answers over UDP, cached until the names or its view of them change.

    Answers with several addresses, which take turns, are not cached.
    """

    def __init__(self) -> None:
        self._answers: dict[bytes, bytes] = {}
        self._changes = -1
        self._view: DnsView | None = None

    def answer(
        self,
        packet: bytes,
        directory: DnsDirectory,
        view: DnsView,
        turn: int,
        *,
        over_tcp: bool = False,
    ) -> bytes | Forward | None:
        """Return the result of `dns.answer_query`."""
        if over_tcp:
            return answer_query(packet, directory, view, turn, over_tcp=True)
        if directory.changes != self._changes or view is not self._view:
            self._answers.clear()
            self._changes, self._view = directory.changes, view
        asked = packet[2:]
        known = self._answers.get(asked)
        if known is not None:
            return packet[:2] + known
        reply = answer_query(packet, directory, view, turn)
        if isinstance(reply, bytes) and reply == answer_query(packet, directory, view, turn + 1):
            if len(self._answers) >= LIMIT:
                self._answers.clear()
            self._answers[asked] = reply[2:]
        return reply
