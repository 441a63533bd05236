"""Cache the embedded DNS server's responses, since containers repeat the same few queries."""

from __future__ import annotations

from engine.core.networks.dns import DnsDirectory, DnsView, Forward, answer_query

MAX_ENTRIES = 256


class AnswerCache:
    """Caches one container's UDP responses until the directory or the container's view changes.

    Responses with several addresses are not cached, because their order rotates (round robin).
    """

    def __init__(self) -> None:
        self._answers: dict[bytes, bytes] = {}
        self._generation = -1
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
        """Answer a query from the cache if possible, and otherwise with `dns.answer_query`."""
        if over_tcp:
            return answer_query(packet, directory, view, rotation, over_tcp=True)
        if directory.generation != self._generation or view is not self._view:
            self._answers.clear()
            self._generation, self._view = directory.generation, view
        key = packet[2:]  # the query without its 2-byte message id
        cached = self._answers.get(key)
        if cached is not None:
            return packet[:2] + cached
        reply = answer_query(packet, directory, view, rotation)
        if isinstance(reply, bytes) and reply == answer_query(
            packet, directory, view, rotation + 1
        ):
            if len(self._answers) >= MAX_ENTRIES:
                self._answers.clear()
            self._answers[key] = reply[2:]
        return reply
