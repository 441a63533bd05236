"""Cache DNS answers: containers repeat queries for a few names."""

from __future__ import annotations

from engine.core.networks.dns import DnsDirectory, DnsView, Forward, answer_query

LIMIT = 256


class AnswerCache:
    """One container's answers over UDP, cached until the names or its view of them change.

    Answers with several addresses, which rotate, are not cached.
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
        rotation: int,
        *,
        over_tcp: bool = False,
    ) -> bytes | Forward | None:
        """Return the result of `dns.answer_query`."""
        if over_tcp:
            return answer_query(packet, directory, view, rotation, over_tcp=True)
        if directory.changes != self._changes or view is not self._view:
            self._answers.clear()
            self._changes, self._view = directory.changes, view
        key = packet[2:]
        cached = self._answers.get(key)
        if cached is not None:
            return packet[:2] + cached
        reply = answer_query(packet, directory, view, rotation)
        if isinstance(reply, bytes) and reply == answer_query(
            packet, directory, view, rotation + 1
        ):
            if len(self._answers) >= LIMIT:
                self._answers.clear()
            self._answers[key] = reply[2:]
        return reply
