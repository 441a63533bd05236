"""Parse `FROM --reset`, and `--unset` of ENV, LABEL and VOLUME, which drop inherited settings."""

from __future__ import annotations

from collections.abc import Sequence

from engine.builder.dockerfile.suggest import suggest
from skep.api.errors import InvalidArgument

_RESET_FIELDS = (
    "all", "cmd", "entrypoint", "env", "expose", "healthcheck", "label", "onbuild", "shell",
    "stopsignal", "user", "volume", "workdir",
)  # fmt: skip


def parse_reset(texts: Sequence[str]) -> tuple[str, ...]:
    """Return the distinct fields of `--reset=field,field`. Errors: InvalidArgument."""
    fields = [field for text in texts for field in text.split(",")]
    for field in fields:
        if field not in _RESET_FIELDS:
            lower = field.lower()
            hint = (
                f" (did you mean {lower}?)"
                if lower in _RESET_FIELDS
                else suggest(lower, _RESET_FIELDS)
            )
            raise InvalidArgument(f'invalid FROM --reset value: "{field[:64]}"{hint}')
    return tuple(dict.fromkeys(fields))


def parse_unset(instruction: str, names: Sequence[str]) -> tuple[str, ...]:
    """Validate and return the names after `--unset` in ENV or LABEL. Errors: InvalidArgument."""
    if not names:
        raise InvalidArgument(f"{instruction} --unset requires at least one argument")
    for name in names:
        if "=" in name:
            raise InvalidArgument(f"{instruction} --unset does not accept values: {name[:200]}")
    return tuple(names)
