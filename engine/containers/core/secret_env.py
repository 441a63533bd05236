"""Keep secrets out of the output of health checks, hooks and `docker top`."""

from __future__ import annotations

from collections.abc import Collection

from engine.core.process_table import ProcessTable
from skep.api.errors import Forbidden
from skep.api.secret_parts import list_secret_parts, strip_settings

_MASK = b"[secret]"


def list_masked_values(secrets: Collection[bytes]) -> set[bytes]:
    """Return the secrets and the values inside them, except harmless settings."""
    texts = (strip_settings(secret.decode("utf-8-sig", "replace")) for secret in secrets)
    parts = {part.encode() for text in texts for part in list_secret_parts(text)}
    return {*parts, *filter(None, map(bytes.strip, secrets))}


def mask_values(output: bytes, values: Collection[bytes], *, is_truncated: bool) -> bytes:
    """Replace the result of `list_masked_values` in a command's output.

    is_truncated: the output was truncated, possibly in the middle of a value.
    """
    hidden = bytearray(len(output))
    for value in values:
        start = output.find(value)
        while start >= 0:
            hidden[start : start + len(value)] = b"\1" * len(value)
            start = output.find(value, start + len(value))
        if is_truncated and (length := _partial_match_length(output, value)):
            hidden[-length:] = b"\1" * length
    parts, position = [], 0
    while (start := hidden.find(1, position)) >= 0:
        parts += [output[position:start], _MASK]
        end = hidden.find(0, start)
        position = end if end >= 0 else len(output)
    return b"".join([*parts, output[position:]])


class SecretMask:
    """Masks the output of a repeated command, and splits its secrets only when they change."""

    def __init__(self) -> None:
        self._secrets: set[bytes] = set()
        self._values: set[bytes] = set()

    def apply(self, output: bytes, secrets: set[bytes], *, is_truncated: bool) -> bytes:
        """Return the output without the secrets and the values inside them."""
        if secrets != self._secrets:
            self._secrets, self._values = secrets, list_masked_values(secrets)
        return mask_values(output, self._values, is_truncated=is_truncated)


def check_process_table(table: ProcessTable, names: Collection[str]) -> None:
    """Reject `ps` output that exposes a secret variable, as `ps e` does. Errors: Forbidden."""
    for name in names:
        if any(f"{name}=" in cell for row in table.rows for cell in row):
            raise Forbidden(
                f"these options of ps would show the secret variable {name}: choose other options"
            )


def _partial_match_length(output: bytes, value: bytes) -> int:
    """Return the length of the longest suffix of `output` that is a prefix of `value`."""
    view = memoryview(output)
    lengths = range(min(len(output), len(value)), 0, -1)
    return next((length for length in lengths if value.startswith(view[-length:])), 0)
