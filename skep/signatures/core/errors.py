"""Signature verification errors."""

from __future__ import annotations

from collections.abc import Sequence

from skep.api.errors import Forbidden, Unavailable
from skep.process.printable import escape_control_characters

_MAX_REASONS_IN_MESSAGE = 5
_MAX_REASON_LENGTH = 600


class SignatureRejected(Exception):
    """A signature was rejected. The message gives the reason, and may quote the signature."""


class NotSigned(Forbidden):
    """No trusted signer has signed the image. `reasons` says why each signature was rejected."""

    def __init__(self, reasons: Sequence[str]) -> None:
        self.reasons = tuple(map(make_printable, reasons))
        listed = list(self.reasons[:_MAX_REASONS_IN_MESSAGE])
        if unlisted := len(reasons) - len(listed):
            listed.append(f"and {unlisted} more")
        super().__init__(
            f"no signature was accepted: {'; '.join(listed)}"
            if reasons
            else "no signature was found"
        )


class VerificationUnavailable(Unavailable):
    """It is unknown whether the image is signed; a later attempt may succeed."""

    def __init__(self, reason: str) -> None:
        super().__init__(make_printable(reason))


def make_printable(text: str) -> str:
    """Shorten untrusted text, and escape its control characters."""
    if len(text) > _MAX_REASON_LENGTH:
        text = f"{text[:_MAX_REASON_LENGTH]}..."
    return escape_control_characters(text)
