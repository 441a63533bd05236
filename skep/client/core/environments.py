"""Map the name of an environment, which may be any branch's name, to its slug and its stack.

A *slug* is the DNS label that stands for a name in stacks' names and host names.
"""

from __future__ import annotations

import re
import unicodedata
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from skep.api.errors import Conflict, InvalidArgument
from skep.api.stack_patterns import WILDCARD

ENVIRONMENT_VARIABLE: Final = "SKEP_ENV"
HASH_LENGTH: Final = 10
# These two limits leave room for a service's name in a DNS label of 63 characters.
MAX_SLUG_LENGTH: Final = 32
_PREFERRED_STACK_LENGTH: Final = 40

_MAX_STORED_NAME_LENGTH: Final = 255
_PLAIN_NAME: Final = re.compile(r"[a-z0-9]+(?:-[a-z0-9]+)*")
_HASH_SUFFIX: Final = re.compile(rf"(?:^|-)[0-9a-f]{{{HASH_LENGTH}}}$")


class SelectionError(InvalidArgument):
    """The command line selects no declared environment, or conflicts with the selected one."""


class Environment(Struct, frozen=True, kw_only=True):
    """An environment, or a pattern of them, whose name, slug and stack then end with `*`.

    key:            the name or pattern that the file declares.
    stack_pattern:  the stack or pattern of stacks of that declaration.
    clean_with:     the jobs that clean its data copies; None if it does not declare them.
    """

    key: str
    name: str
    slug: str
    stack: str
    stack_pattern: str
    context: str = ""
    ttl_ns: int = 0
    data_from: str = ""
    clean_with: tuple[str, ...] | None = None

    @property
    def has_pattern(self) -> bool:
        """Whether a pattern declares it."""
        return self.key.endswith(WILDCARD)

    @property
    def is_temporary(self) -> bool:
        """Whether its declaration lets it be a preview."""
        return self.has_pattern or self.ttl_ns > 0

    @property
    def display_name(self) -> str:
        """The name that managers store and messages show: the slug, if the name is unfit."""
        is_fit = self.name.isprintable() and len(self.name) <= _MAX_STORED_NAME_LENGTH
        return self.name if is_fit else self.slug

    def check_stack(self, stored_name: str | None) -> None:
        """Reject an existing stack, given the environment that it runs. Errors: Conflict.

        A declared name adopts a stack without an environment, but a branch's name does not.
        """
        if stored_name not in (None, self.display_name):
            raise Conflict(
                f"stack {self.stack} runs the environment {stored_name}, not {self.display_name}: "
                "check the declaration's `stack` and `context`"
            )
        if stored_name is None and self.has_pattern:
            raise Conflict(
                f"stack {self.stack} exists, but was not deployed as the environment "
                f"{self.display_name}: choose another name, or name that stack if you mean it"
            )

    def expand(self, suffix: str) -> Environment:
        """Return the environment of this pattern whose name has `suffix` in place of `*`."""
        name, slug, stack = self.key[:-1] + suffix, self.slug[:-1], self.stack[:-1]
        room = min(MAX_SLUG_LENGTH - len(slug), _PREFERRED_STACK_LENGTH - len(stack))
        ending = _shorten(suffix, name, max(room, HASH_LENGTH))
        return replace(self, name=name, slug=slug + ending, stack=stack + ending)


class Environments(Struct, frozen=True):
    """A project's declarations, which do not overlap. `file` is for messages."""

    file: str = ""
    declared: tuple[Environment, ...] = ()

    def find(self, name: str) -> Environment | None:
        """Return the environment with this name, if it is declared or matches a pattern."""
        for entry in self.declared if WILDCARD not in name else ():
            if entry.key == name:
                return entry
            if entry.has_pattern and name.startswith(entry.key[:-1]) and name != entry.key[:-1]:
                return entry.expand(name.removeprefix(entry.key[:-1]))
        return None

    def require(self, name: str | None, *, allows_pattern: bool = False) -> Environment:
        """Return the result of `find`, or the pattern itself. Errors: SelectionError."""
        by_key = {entry.key: entry for entry in self.declared}
        if not by_key:
            raise SelectionError(f"{self.file} declares no environments, so there is no {name!r}")
        if not name:
            raise SelectionError(
                f"{self.file} declares environments, so select one with --environment or "
                f"{ENVIRONMENT_VARIABLE}: {', '.join(by_key)}"
            )
        if environment := self.find(name) or (by_key.get(name) if allows_pattern else None):
            return environment
        if name in by_key:
            raise SelectionError(f"{name} is a pattern: select a name, such as {name[:-1]}1")
        raise SelectionError(
            f"{self.file} declares no environment {name!r}; it has {', '.join(by_key)}"
        )


def parse_cleaning_jobs(text: str) -> tuple[str, ...]:
    """Parse `none`, or jobs with commas. Errors: ValueError."""
    names = tuple(name.strip() for name in text.split(","))
    if not all(names):  # an unset variable must not stand for `none`
        raise ValueError("write the name of a cleaning job, or none")
    return () if names == ("none",) else names


def derive_slug(key: str) -> str:
    """Return the slug of a declared name or pattern."""
    if key.endswith(WILDCARD):
        return f"{_to_ascii(key)}-{WILDCARD}"
    return _shorten(key, key, MAX_SLUG_LENGTH)


def _shorten(text: str, name: str, max_length: int) -> str:
    """Return the end of a name as it is, or else readable and with a hash of the whole name."""
    # A name that ends like a hash gets one too, so that it never equals another name's slug.
    if len(text) <= max_length and _PLAIN_NAME.fullmatch(name) and not _HASH_SUFFIX.search(text):
        return text
    import hashlib  # noqa: PLC0415 - slow to import

    digest = hashlib.sha256(name.encode(errors="surrogatepass")).hexdigest()[:HASH_LENGTH]
    stem = _to_ascii(text)[: max(max_length - HASH_LENGTH - 1, 0)].rstrip("-")
    return f"{stem}-{digest}" if stem else digest


def _to_ascii(text: str) -> str:
    # The fixed Unicode version gives every Python the same slug.
    letters = unicodedata.ucd_3_2_0.normalize("NFKD", text).encode("ascii", "ignore").decode()
    return "-".join(re.findall("[a-z0-9]+", letters.lower()))
