"""Temporarily assigns subordinate uids and gids to a host user."""

from __future__ import annotations

import fcntl
import grp
import pwd
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from agent.startup.remapping import find_free_range

_FILES = (Path("/etc/subuid"), Path("/etc/subgid"))
_COUNT = 65_536


@dataclass(frozen=True)
class SubordinateIds:
    """A user, and the first of its 65,536 ids on the host."""

    user: str
    uid: int
    first: int


@contextmanager
def assign_subordinate_ids() -> Iterator[SubordinateIds]:
    """Add a range to /etc/subuid and /etc/subgid for a user who has none; remove it later."""
    ids, line = _add()
    try:
        yield ids
    finally:
        for file in _FILES:
            _edit(file, lambda text: text.replace(line, "", 1))


def _add() -> tuple[SubordinateIds, str]:
    with _locked():
        texts = [file.read_text() if file.exists() else "" for file in _FILES]
        user = next(name for name in _candidates() if not any(f"{name}:" in text for text in texts))
        first = max(1_000_000, *map(find_free_range, texts))
        line = f"{user}:{first}:{_COUNT}\n"
        for file in _FILES:
            with file.open("a") as opened:
                opened.write(line)
    return SubordinateIds(user, pwd.getpwnam(user).pw_uid, first), line


def _candidates() -> Iterator[str]:
    for account in pwd.getpwall():
        if 0 < account.pw_uid < 1000:
            with suppress(KeyError):
                grp.getgrnam(account.pw_name)
                grp.getgrgid(account.pw_uid)
                yield account.pw_name


def _edit(file: Path, change: object) -> None:
    assert callable(change)
    with _locked():
        file.write_text(change(file.read_text()))


@contextmanager
def _locked() -> Iterator[None]:
    with Path("/run/lock/skep-test-subordinates").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield
