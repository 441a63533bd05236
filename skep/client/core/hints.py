"""Translate the commands that messages suggest into the daily verbs.

Managers write hints without knowing the user's folder, so messages always have the long forms.
"""

from __future__ import annotations

import re
from collections.abc import Collection

from msgspec import Struct

_STACK_COMMAND = re.compile(r"skep stack (deploy|plan|ps|logs|rollback|status)((?: \S+)*)")
_FILE_COMMAND = re.compile(
    r"(skep (?:deploy|plan|ps|logs|promote|rollback|stack config))((?: \S+)*)"
)
_SERVICE_COMMAND = re.compile(r"skep (?:service (?=ps|logs)|rollout (?=promote ))(\w+)((?: \S+)+)")


class HintScope(Struct, frozen=True):
    """The stack whose hints are translated.

    is_default: a verb without flags finds this stack in the working directory.
    services:   the full names of its services; None for all names with the stack's prefix.
    environment_flags:  the flags that select the stack's environment, if it has one.
    """

    stack: str
    is_default: bool
    services: Collection[str] | None = None
    environment_flags: str = ""


def to_daily_verb(command: str, scope: HintScope) -> str:
    """Return the daily form of a command line, or the line itself if it has none."""
    flags = [scope.environment_flags] if scope.environment_flags else []
    if flags and "--env" in command.split():
        return command
    selector = flags or ([] if scope.is_default else ["--stack", scope.stack])
    if match := _STACK_COMMAND.fullmatch(command):
        verb, words = match[1], match[2].split()
        if scope.stack in words:
            words.remove(scope.stack)
            if verb == "status" and not words:  # without a flag, it shows the cluster
                selector = flags or ["--stack", scope.stack]
            return " ".join(["skep", verb, *selector, *words])
        if verb in ("deploy", "plan") and all(word.startswith("-") for word in words):
            return " ".join(["skep", verb, *flags, *words])
    elif match := _SERVICE_COMMAND.fullmatch(command):
        verb, words = match[1], match[2].split()
        short_words = [_shorten_service(word, scope) for word in words]
        if short_words != words:
            return " ".join(["skep", verb, *selector, *short_words])
    elif match := _FILE_COMMAND.fullmatch(command):
        return " ".join([match[1], *flags]) + match[2]
    return command


def _shorten_service(word: str, scope: HintScope) -> str:
    is_member = scope.services is None or word in scope.services
    return word.removeprefix(f"{scope.stack}_") if is_member else word
