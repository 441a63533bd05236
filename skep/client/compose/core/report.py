"""Collect warnings and errors while compose files are loaded, and limit their expanded size.

Any value may be a secret, so messages name files, keys and objects, and never quote a value.
"""

from __future__ import annotations

import difflib
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from enum import StrEnum, auto
from typing import Final, NamedTuple

from skep.api.errors import InvalidArgument
from skep.api.types.deploys.hazards import Hazard, HazardKind
from skep.api.types.deploys.plan_notes import PlanNote

MAX_VALUES: Final = 200_000
CHARACTERS_PER_VALUE: Final = 100  # a long string counts as several values
_VALUES_PER_WARNING: Final = 20
_MAX_ERRORS: Final = 20
_MAX_KEY_LENGTH: Final = 200
_MAX_COMPARED_LENGTH: Final = 50
_MAX_COMPARISONS: Final = 20_000


class Dialect(StrEnum):
    """The set of rules to follow where `docker stack deploy` and `docker compose` differ."""

    STACK = auto()  # docker stack deploy
    COMPOSE = auto()  # docker compose


class ComposeError(InvalidArgument):
    """The files are invalid. The message has one line for each problem: `FILE:LINE: KEY: text`."""


class ComposeRequired(Exception):
    """A file uses Compose-only syntax, so loading must restart in the Compose dialect."""


class Location(NamedTuple):
    """A position in a file. The line is 0 and the key is empty if they do not apply."""

    file: str
    line: int = 0
    key: str = ""

    def describe(self, text: str) -> str:
        """Return `text` prefixed with this location."""
        place = f"{self.file}:{self.line}" if self.line else self.file
        key = self.key.partition("=")[0]  # hide the value of a `NAME=value` used as a key
        return ": ".join(filter(None, (place, key[:_MAX_KEY_LENGTH], text)))


class InvalidValue(Exception):
    """A value is invalid. The caller that knows its location reports it."""


@dataclass(slots=True)
class PrivateFiles:
    """The files that were found while a project was loaded. Some may not exist.

    secret_files:  the files of the secrets of every compose file that was read, and the plain
                   files that were sealed into them.
    value_files:   `.env`, the env files, and the paths in secrets' commands.
    """

    secret_files: set[str] = field(default_factory=set)
    value_files: set[str] = field(default_factory=set)


class Report:
    """The state of loading one project: its dialect, diagnostics and remaining size budget.

    is_compose:        the files are parsed by Compose's rules (see `Dialect`).
    has_new_defaults:  the stack uses the 0.4.0 defaults, so services behave as under Compose.
    is_pinned:         the stack has a stored dialect, which a Compose-only key cannot change.
    keeps_unset_variables:  an unset variable that is required stays `${NAME}`, and is no error.
    unset_variables:   the variables that each value uses although they are not set.
    included_env_files:  the files of variables that each `include` reads, with its location.
    """

    def __init__(
        self, dialect: Dialect, *, has_new_defaults: bool = False, is_pinned: bool = False
    ) -> None:
        self.is_compose = dialect is Dialect.COMPOSE
        self.has_new_defaults = has_new_defaults
        self.keeps_unset_variables = False
        self.unset_variables: dict[Location, set[str]] = {}
        self.included_env_files: list[tuple[str, Location]] = []
        self.hazards: list[Hazard] = []
        self.notes: list[PlanNote] = []
        self.private = PrivateFiles()
        self._is_pinned = is_pinned
        self._warnings: dict[tuple[str, int, str, str], str] = {}
        self._errors: dict[tuple[str, int, str, str], str] = {}
        self._warned_once: set[str] = set()
        self._remaining_values = MAX_VALUES
        self._remaining_comparisons = _MAX_COMPARISONS

    @property
    def warnings(self) -> tuple[str, ...]:
        """The warnings, ordered by file and line."""
        return tuple(message for _, message in sorted(self._warnings.items()))

    @property
    def errors(self) -> tuple[str, ...]:
        """The errors, in the order in which they were found."""
        return tuple(self._errors.values())

    def fork(self) -> Report:
        """Return a report in Compose's dialect whose problems stay apart. Then call `join`."""
        forked = Report(Dialect.COMPOSE, has_new_defaults=self.has_new_defaults)
        forked._remaining_values = self._remaining_values
        forked._remaining_comparisons = self._remaining_comparisons
        return forked

    def join(self, forked: Report, location: Location) -> None:
        """Charge what a forked report has spent. Errors: ComposeError."""
        self._remaining_comparisons = forked._remaining_comparisons
        self.spend(location, self._remaining_values - forked._remaining_values)

    def require_compose(self) -> None:
        """Raise ComposeRequired to restart loading, unless Compose's rules already apply."""
        if not self.is_compose:
            raise ComposeRequired

    @contextmanager
    def use_compose_rules(self) -> Iterator[None]:
        """Apply Compose's rules while reading a Compose-only key. Errors: ComposeRequired."""
        if not self._is_pinned:
            self.require_compose()
        was_compose, self.is_compose = self.is_compose, True
        try:
            yield
        finally:
            self.is_compose = was_compose

    def add_hazard(
        self, kind: HazardKind, subject: str, location: Location, text: str, remedy: str
    ) -> None:
        """Add a hazard, which is a warning with a suggested remedy.

        The plan lists it together with the hazards that the managers detect.
        """
        self.spend(location, _VALUES_PER_WARNING)
        message = location._replace(key="").describe(text)
        self.hazards.append(Hazard(Kind=kind, Object=subject, Message=message, Remedy=remedy))

    def add_note(self, kind: str, subject: str, text: str, remedy: str) -> None:
        """Add a note, which shows a guess or a difference from Compose. See `PlanNote`."""
        self.notes.append(PlanNote(Kind=kind, Object=subject, Message=text, Remedy=remedy))

    def warn(self, location: Location, text: str) -> None:
        """Add a warning."""
        self.spend(location, _VALUES_PER_WARNING)
        self._warnings.setdefault(_get_dedup_key(location, text), location.describe(text))

    def warn_once(self, location: Location, text: str) -> None:
        """Add a project-wide warning, at its first occurrence only."""
        if text not in self._warned_once:
            self._warned_once.add(text)
            self.warn(location, text)

    def warn_of_dialect(self, location: Location, text: str) -> None:
        """Warn that Docker's rule applies here, and that Compose's rule differs."""
        self.warn(location, with_dialect_hint(text))

    def reject(self, location: Location, text: str) -> None:
        """Add an error and keep loading. Errors: ComposeError once there are too many errors."""
        self._errors.setdefault(_get_dedup_key(location, text), location.describe(text))
        if len(self._errors) == _MAX_ERRORS:
            self.check()

    def suggest(self, word: str, known: Collection[str], similarity: float = 0.6) -> str:
        """Return a "did you mean" suffix with the closest known word; "" if nothing is close."""
        self._remaining_comparisons -= len(known)
        if self._remaining_comparisons < 0:
            return ""
        nearest = difflib.get_close_matches(
            word[:_MAX_COMPARED_LENGTH].lower(), known, 1, similarity
        )
        return f"; did you mean {nearest[0]}?" if nearest else ""

    def check(self) -> None:
        """Raise the errors collected so far, if any. Errors: ComposeError."""
        if self._errors:
            # A warning, such as one about an unset variable, often explains an error.
            warnings = [f"warning: {message}" for message in self.warnings[:_MAX_ERRORS]]
            raise ComposeError("\n".join([*self._errors.values(), *warnings]))

    def spend(self, location: Location, values: int) -> None:
        """Charge `values` against the `MAX_VALUES` budget. Errors: ComposeError."""
        self._remaining_values -= values
        if self._remaining_values < 0:
            raise make_size_limit_error(location)


def _get_dedup_key(location: Location, text: str) -> tuple[str, int, str, str]:
    """Return a deduplication key, so that an anchor with many aliases is reported once."""
    return location.file, location.line, location.key.rpartition(".")[2], text


def with_dialect_hint(text: str) -> str:
    """Append a hint that Docker's rule applies, and how to select Compose's rules instead."""
    return f"{text}, as with docker stack deploy; a top-level `name:` selects Compose's rules"


def make_size_limit_error(location: Location) -> ComposeError:
    """Return the error for files that expand past the limit."""
    return ComposeError(location.describe(f"the files expand to more than {MAX_VALUES:,} values"))
