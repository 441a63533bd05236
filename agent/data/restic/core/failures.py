"""Translate restic's exit codes and messages into errors.

Only restic 0.17 and newer have an exit code for each cause, so the messages decide as well.
"""

from __future__ import annotations

import re
from collections import Counter, deque
from collections.abc import Iterable
from contextlib import suppress
from typing import Any, Final

import msgspec

from skep.api.backup_repository import describe_address
from skep.api.errors import Internal, InvalidArgument, NotFound, SkepError, Unavailable
from skep.api.types.data.volume_steps import RepositoryAccess
from skep.api.url_credentials import redact_credentials
from skep.process.printable import sanitize_line

EXIT_INCOMPLETE: Final = 3
_EXIT_MISSING: Final = 10
_EXIT_LOCKED: Final = 11
_EXIT_WRONG_PASSWORD: Final = 12

_KEPT_LINES: Final = 50
_SHOWN_LINES: Final = 3
_MAX_COUNTED_REQUESTS: Final = 1000
_RETRY: Final = re.compile(r"(\S[^:]*) returned error, retrying after \S+: ")
_LOCK_GONE: Final = re.compile(r"Load\(<lock/.*(?:does not exist|no such file or directory)")
_NOISE: Final = re.compile(
    r"Is there a repository|the `unlock` command|storage ID|signal interrupt|github\.com/|\s|"
    r"(?:main|runtime)\.\w|using temporary cache"
)
_SKIPPED: Final = re.compile(
    r'could not load snapshot|Ignoring "|error printing|unable to remove (?!<?lock)|'
    r"can not obtain extended attribute"
)
"""The lines by which restic reports what it has left out, although it exits with 0."""
_MISSING: Final = re.compile(
    r"specified bucket does not exist|"
    r"unable to open config file: .*(?:does not exist|no such file or directory)"
)
_UNREACHABLE: Final = re.compile(
    r"dial tcp|proxyconnect|connection (?:refused|reset|lost|closed|timed out)|broken pipe|"
    r"i/o timeout|handshake timeout|no route to host|network is unreachable|\": EOF|"
    r"ssh: connect to host|could not resolve hostname|server \S+ not responding|"
    r"ssh command exited|service unavailable|bad gateway|gateway time-?out|reduce your request",
    re.IGNORECASE,
)


class RepositoryMissing(NotFound):
    """There is no repository at an address."""


class WrongPassword(InvalidArgument):
    """No key of a repository has the password."""


class PartialListing(Internal):
    """restic could not read every snapshot, so the absence of one proves nothing."""

    def __init__(self, skipped: str) -> None:
        super().__init__(
            f"the list of snapshots is incomplete ({skipped}): put back an intact copy of each "
            "damaged file in the repository's folder `snapshots`, or move it out of the repository"
        )


class RepositoryLocked(Unavailable):
    """Another run of restic has a lock that excludes this one."""


class LockGone(Unavailable):
    """Another run has removed its lock just as this one was about to read it."""


class ResticFailed(Internal):
    """restic has failed for a reason that has no class of its own, such as damaged data."""


class IncompleteSnapshot(Internal):
    """restic has saved a snapshot without some of the files."""


class ErrorLog:
    """The gist of restic's stderr, without credentials, and the retries of each request."""

    def __init__(self, access: RepositoryAccess) -> None:
        self._address = describe_address(access.Address)
        keys = (
            access.Variables.get(name) for name in ("AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN")
        )
        # Masking a password such as "backup" in every word would reveal it.
        words = "|".join(re.escape(value) for value in (access.Password, *keys) if value)
        self._credentials = re.compile(rf"(?<!\w)(?:{words})(?!\w)")
        self._first_line = ""
        self._lines: deque[str] = deque(maxlen=_KEPT_LINES)
        self._skipped: list[str] = []
        self._retries: Counter[str] = Counter()

    def add(self, line: str) -> int:
        """Record a line; return how often its request has failed, or 0 if it is no retry."""
        count = 0
        if retry := _RETRY.match(line):
            if len(self._retries) >= _MAX_COUNTED_REQUESTS:
                self._retries.clear()
            self._retries[retry[1]] += 1
            count, line = self._retries[retry[1]], line[retry.end() :]
        for text in _unwrap_json(line).splitlines():
            if _SKIPPED.search(text) and len(self._skipped) <= _SHOWN_LINES:
                self._skipped.append(text)
            if text and text != self._address and not _NOISE.match(text):
                self._lines.append(text.removeprefix("Fatal: ").removeprefix("subprocess ssh: "))
                self._first_line = self._first_line or self._lines[0]
        return count

    def describe_skipped(self) -> str:
        """Return what a successful run has left out; "" for nothing. Errors: Unavailable."""
        detail = self._mask(self._skipped[:_SHOWN_LINES])
        if _UNREACHABLE.search(detail):
            raise Unavailable(f"cannot reach the repository {self._address}: {detail}")
        return detail + ("; and more" if self._skipped[_SHOWN_LINES:] else "")

    def _mask(self, lines: Iterable[str]) -> str:
        masked = self._credentials.sub("xxxxx", redact_credentials("; ".join(lines)))
        return sanitize_line(masked, 800)

    def to_error(  # noqa: PLR0911 - one for each cause
        self, command: str, exit_code: int | None
    ) -> SkepError:
        """Return the error of a run; `exit_code` is None if it was ended during its retries."""
        text, subject = "\n".join(self._lines), f"the repository {self._address}"
        # The first error is often the cause of the others.
        lines = dict.fromkeys([self._first_line, *[*dict.fromkeys(self._lines)][-_SHOWN_LINES:]])
        detail = self._mask(lines) or f"exit code {exit_code}"
        if exit_code == EXIT_INCOMPLETE and command == "backup":
            return IncompleteSnapshot(f"restic could not read every file: {detail}")
        if exit_code == _EXIT_WRONG_PASSWORD or "wrong password or no key found" in text:
            return WrongPassword(f"RESTIC_PASSWORD does not open {subject}: correct the secret")
        if exit_code == _EXIT_MISSING or _MISSING.search(text):
            return RepositoryMissing(f"there is no repository at {self._address}")
        if exit_code == _EXIT_LOCKED or "repository is already locked" in text:
            return RepositoryLocked(
                f"{subject} is locked; the lock of a lost machine expires after 30 minutes: "
                f"{detail}"
            )
        if "Host key verification failed" in text:
            return InvalidArgument(
                f"the server of {subject} has a host key that the secret does not list: if the "
                "key has rightly changed, put the output of `ssh-keyscan` into the secret"
            )
        if "Permission denied (" in text:
            return InvalidArgument(f"the server of {subject} refuses the secret's user or SSH key")
        if _UNREACHABLE.search(text):
            return Unavailable(f"cannot reach {subject}: {detail}")
        if exit_code is not None and exit_code < 0:
            return Unavailable(f"restic {command} was killed by signal {-exit_code}")
        return ResticFailed(f"restic {command} failed on {subject}: {detail}")


def is_lock_gone(line: str) -> bool:
    """Return whether restic retries reading a lock that has been removed, as 0.14 does for long."""
    return bool(_RETRY.match(line) and _LOCK_GONE.match(line))


def _unwrap_json(line: str) -> str:
    """Return the text of a JSON message. Those of restic 0.14 often name only the file."""
    with suppress(msgspec.DecodeError, UnicodeError):
        message = msgspec.json.decode(line, type=dict[str, Any])
        error = message.get("error")
        reason = error.get("message") if isinstance(error, dict) else None
        return str(message.get("message") or reason or message.get("item") or line)
    return line
