"""Check that full-sized packets arrive, and otherwise search for the largest size that does."""

from __future__ import annotations

from typing import Final

_ATTEMPTS: Final = 3
# Every link has a larger MTU. If nothing larger arrives, the responder is rejecting the probes.
_SMALLEST_LIMIT_BYTES: Final = 400


class SizeSearch:
    """Path MTU discovery for one path. Sizes refer to the IP packets inside the tunnel.

        idle ──► checking ── 3 attempts lost ──► searching ── 3 attempts without gain ──► idle
          ▲         │                               │                                (with limit)
          └─────────┴───── the full size arrives ───┘

    limit_bytes: the largest size that arrives; 0 if full-sized packets arrive, or if unknown.
    """

    def __init__(self, full_bytes: int) -> None:
        self.full_bytes = full_bytes
        self.limit_bytes = 0
        self._largest_bytes = 0  # 0 unless searching
        self._attempts = 0

    @property
    def is_idle(self) -> bool:
        """Whether no check is in progress."""
        return not self._attempts and not self._largest_bytes

    def start_attempt(self) -> list[int]:
        """Return the sizes to send. Call it once per timeout, while small probes get replies."""
        self._attempts += 1
        if self._attempts > _ATTEMPTS and self._largest_bytes:
            is_conclusive = self._largest_bytes > _SMALLEST_LIMIT_BYTES
            self.limit_bytes = self._largest_bytes if is_conclusive else 0
            self._largest_bytes = self._attempts = 0
            return []
        if self._attempts > _ATTEMPTS:
            self._largest_bytes, self._attempts = _SMALLEST_LIMIT_BYTES, 1
        if not (largest := self._largest_bytes):
            return [self.full_bytes]
        # Each attempt finds the highest bit of the remaining distance to the limit.
        sizes = {largest + (1 << bit) for bit in range(self.full_bytes.bit_length())}
        sizes |= {self.limit_bytes, self.full_bytes}
        return sorted(size for size in sizes if largest < size <= self.full_bytes)

    def on_answer(self, size_bytes: int) -> None:
        """Record that a probe of this size was answered."""
        if size_bytes >= self.full_bytes:
            self.limit_bytes = self._largest_bytes = self._attempts = 0
        elif 0 < self._largest_bytes < size_bytes:
            self._largest_bytes, self._attempts = size_bytes, 0

    def abort(self) -> None:
        """End the check without a result, since small probes are lost too."""
        self._largest_bytes = self._attempts = 0
