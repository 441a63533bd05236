"""Limits on the size of Go templates, and on the CPU time and memory that they may use."""

from __future__ import annotations

from skep.api.templates.errors import LimitError

TOKEN_LIMIT = 10_000
STEP_LIMIT = 20_000
TEXT_LIMIT_BYTES = 8 << 20
DEPTH_LIMIT = 100

# Extra steps granted per token of a stored template, since calls cost more than one step per token.
_STEPS_PER_STORED_TOKEN = 4


class Budget:
    """Counts the tokens, execution steps and text of one template, or of all templates in a spec.

    is_stored: the template was accepted earlier, possibly by a release without limits. It is exempt
    from the token limit, and gets extra steps per token, so only loops can exhaust the budget.
    """

    __slots__ = ("_is_stored", "steps", "text_bytes", "tokens")

    def __init__(self, *, is_stored: bool = False) -> None:
        self._is_stored = is_stored
        self.tokens = 0
        self.steps = 0
        self.text_bytes = 0

    def spend_tokens(self, count: int) -> None:
        """Count parsed tokens. Errors: LimitError."""
        self.tokens += count
        if self._is_stored:
            self.steps -= count * _STEPS_PER_STORED_TOKEN
        elif self.tokens > TOKEN_LIMIT:
            raise LimitError(f"too large: the limit is {TOKEN_LIMIT} tokens")

    def spend_steps(self, count: int) -> None:
        """Count steps of execution. Errors: LimitError."""
        self.steps += count
        if self.steps > STEP_LIMIT:
            raise LimitError(f"too much work: the limit is {STEP_LIMIT} steps")

    def spend_text(self, size_bytes: int) -> None:
        """Count text that is read or about to be produced. Errors: LimitError."""
        self.text_bytes += size_bytes
        if self.text_bytes > TEXT_LIMIT_BYTES:
            raise LimitError(
                f"too much text: the limit is {TEXT_LIMIT_BYTES} bytes, with intermediate results"
            )


def check_depth(depth: int) -> None:
    """Reject blocks, parentheses and template calls that nest too deeply. Errors: LimitError."""
    if depth > DEPTH_LIMIT:
        raise LimitError(f"nested too deeply: the limit is {DEPTH_LIMIT} levels")
