"""Flags that drop what a stage inherits: `FROM --reset`, and `--unset` of ENV, LABEL, VOLUME."""

from __future__ import annotations

from collections.abc import Sequence

from api.errors import InvalidArgument
from engine.builder.dockerfile.suggest import suggest

_WORDS = (
    "all", "cmd", "entrypoint", "env", "expose", "healthcheck", "label", "onbuild", "shell",
    "stopsignal", "user", "volume", "workdir",
)  # fmt: skip


def read_reset(texts: Sequence[str]) -> tuple[str, ...]:
    """Return the words of `--reset=word,word`, each once. Errors: InvalidArgument."""
    words = [word for text in texts for word in text.split(",")]
    for word in words:
        if word not in _WORDS:
            lower = word.lower()
            near = f" (did you mean {lower}?)" if lower in _WORDS else suggest(lower, _WORDS)
            raise InvalidArgument(f'invalid FROM --reset value: "{word[:64]}"{near}')
    return tuple(dict.fromkeys(words))


def check_unset(instruction: str, names: Sequence[str]) -> tuple[str, ...]:
    """Return the names that ENV or LABEL drops. Errors: InvalidArgument."""
    if not names:
        raise InvalidArgument(f"{instruction} --unset requires at least one argument")
    for name in names:
        if "=" in name:
            raise InvalidArgument(f"{instruction} --unset does not accept values: {name[:200]}")
    return tuple(names)
