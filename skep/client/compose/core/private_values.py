"""Keep the values of `.env` and `env_file` out of the changes that plans and deploys print."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from msgspec.structs import replace

from skep.api.field_changes import get_variable_name, is_credential_name
from skep.api.types.stacks import FieldChange, StackChange

HIDDEN: Final = "(hidden)"
# Matches free-text fields. Images, counts and ports are public, even if `.env` supplies them.
_TEXT_PATH: Final = re.compile(
    r"\.(Env|Args|Command|Test|Options|DriverOpts)(\.|$)|(^|\.)Labels\.(?!com\.docker\.stack\.)"
)
# Matches Skep's own labels, which are public, except for the three rollout labels listed.
_PUBLIC_LABEL_PATH: Final = re.compile(r"^Labels\.skep\.(?!rollout\.(notify|webhook|prometheus)$)")
# Matches the backup labels of a volume, except for the commands.
_PUBLIC_MOUNT_LABEL_PATH: Final = re.compile(
    r"^TaskTemplate\.ContainerSpec\.Mounts\[.*\]\.VolumeOptions\.Labels\.skep\.backup\."
    r"(schedule|timezone|keep|stop|on-deploy|repository)$"
)
_WORD: Final = re.compile(r"[^\W_]+")
_JSON_ESCAPE: Final = re.compile(r"\\[nrtbf]")
_MIN_SUBSTRING_LENGTH: Final = 4  # shorter values match only as whole words


@dataclass(slots=True)
class PrivateValues:
    """The variables that were found in files while a project was loaded.

    names:   the variable names from `.env` and from each `env_file`.
    values:  the values from `.env`, which interpolation can insert into any string.
    secret_files:  the files of the secrets of every compose file that was read.
    value_files:   `.env`, the env files, and the paths in secrets' commands. Some may not exist.
    """

    names: set[str] = field(default_factory=set)
    values: set[str] = field(default_factory=set)
    secret_files: set[str] = field(default_factory=set)
    value_files: set[str] = field(default_factory=set)


def hide_values(changes: Sequence[StackChange], private: PrivateValues | None) -> list[StackChange]:
    """Return changes with `(hidden)` for each value that may come from an env file.

    private: None if no files were read, as in a rollback. All free-text fields are then hidden.
    """

    def hide(change: FieldChange) -> FieldChange:
        if not _is_private(change, private):
            return change
        old, new = (None if text is None else HIDDEN for text in (change.Old, change.New))
        return FieldChange(change.Path, old, new)

    return [replace(change, Fields=[*map(hide, change.Fields)]) for change in changes]


def _is_private(change: FieldChange, private: PrivateValues | None) -> bool:
    is_public = _PUBLIC_LABEL_PATH.match(change.Path) or _PUBLIC_MOUNT_LABEL_PATH.match(change.Path)
    if is_public or not _TEXT_PATH.search(change.Path):
        return False
    if private is None:
        return True
    name = get_variable_name(change)
    if change.New is None:  # the value was removed, so its source is no longer known
        return bool(name or private.names)
    if name in private.names or is_credential_name(name):
        return True
    # Env is diffed as one list when a variable appears twice.
    if change.Path.endswith(".Env") and private.names:
        return True
    texts = f"{change.Old or ''} {change.New}"
    return contains_any(texts, private.values) or contains_any(
        _JSON_ESCAPE.sub(" ", texts), private.values
    )


def contains_any(text: str, values: set[str]) -> bool:
    """Return whether `text` contains any of `values`.

    Only letters and digits are compared, because splitting a command changes its quoting.
    """
    words = _WORD.findall(text)
    joined, spaced = "".join(words), f" {' '.join(words)} "
    for value in filter(str.strip, values):
        parts = _WORD.findall(value)
        if not parts:
            is_found = value in text
        elif len("".join(parts)) < _MIN_SUBSTRING_LENGTH:
            is_found = f" {' '.join(parts)} " in spaced
        else:
            is_found = "".join(parts) in joined
        if is_found:
            return True
    return False
