"""Limit the memory and CPU time that expanding a Dockerfile may use.

Expansion can grow exponentially, because each ENV line can double the size of a variable.
"""

from __future__ import annotations

from collections.abc import Iterable

from skep.api.errors import InvalidArgument

LIMIT_BYTES = 40 << 20
ITEM_OVERHEAD_BYTES = 64
"""The approximate memory overhead per string or dictionary entry."""


class BudgetExceeded(InvalidArgument):
    """A Dockerfile expands to more than the limit."""

    def __init__(self) -> None:
        super().__init__(
            f"the Dockerfile expands to more than {LIMIT_BYTES >> 20} MiB of variables, commands, "
            "ports and history: use shorter values or fewer instructions"
        )


class ExpansionBudget:
    """Tracks the estimated memory that planning one build uses, and enforces `LIMIT_BYTES`."""

    def __init__(self) -> None:
        self._remaining_bytes = LIMIT_BYTES

    def charge(self, size_bytes: int) -> None:
        """Charge bytes to the budget. Errors: BudgetExceeded."""
        self._remaining_bytes -= size_bytes
        if self._remaining_bytes < 0:
            raise BudgetExceeded

    def charge_strings(self, texts: Iterable[str]) -> None:
        """Charge the size of a copy of each string. Errors: BudgetExceeded."""
        for text in texts:
            # One wide character makes Python store four bytes for each character.
            self.charge(ITEM_OVERHEAD_BYTES + len(text) * (1 if text.isascii() else 4))
