"""Prepare `userns-remap`: find or create the remapped user, and read its subordinate id ranges."""

from __future__ import annotations

import grp
import pwd
import subprocess
from dataclasses import replace
from pathlib import Path

import structlog
from msgspec import Struct

from engine.core.id_maps import IdMap, IdMaps
from engine.settings import Settings
from skep.api.errors import SkepError

log = structlog.get_logger(__name__)

DEFAULT_SPEC, DEFAULT_USER = "default", "dockremap"
_SUBUID, _SUBGID = Path("/etc/subuid"), Path("/etc/subgid")
_MAX_USER_NAMESPACES_SYSCTL = Path("/proc/sys/user/max_user_namespaces")
_FIRST_SUBORDINATE_ID, _RANGE_SIZE = 100_000, 65_536
_MAX_ID = (1 << 32) - 2
_TIMEOUT_S = 30.0


class UsernsRemapError(SkepError):
    """The machine cannot provide the requested user namespace."""


class _Account(Struct, frozen=True):
    """A host user's name and id."""

    name: str
    uid: int


def apply_userns_remap(settings: Settings) -> Settings:
    """Return the settings with the id maps and the remapped data root, if userns-remap is set.

    The value "default" creates the user `dockremap` and its id ranges, if they are missing.
    Errors:  UsernsRemapError.
    """
    if not settings.userns_remap:
        return settings
    account = _look_up_account(settings.userns_remap)
    if account.uid == 0:
        log.warning("daemon.root_not_remapped", reason="root cannot be remapped to itself")
        return settings
    if not _has_user_namespaces():
        raise UsernsRemapError(
            "user namespaces are not enabled in the kernel: see the sysctl user.max_user_namespaces"
        )
    if account.name == DEFAULT_USER:
        _ensure_ranges(account)
    id_maps = IdMaps(
        _read_id_map(account, _SUBUID, "subuid"), _read_id_map(account, _SUBGID, "subgid")
    )
    root_dir_name = "{}.{}".format(*id_maps.root)
    log.info("daemon.ids_remapped", user=account.name, root=root_dir_name)
    return replace(settings, id_maps=id_maps, data_root=settings.data_root / root_dir_name)


def parse_subordinate_ids(text: str, user_name: str, uid: int) -> list[tuple[int, int]]:
    """Return a user's ranges (first id, count) from a file like /etc/subuid.

    Entries for the numeric uid take precedence over entries for the user name.
    Errors:  ValueError with the line.
    """
    by_name: dict[str, list[tuple[int, int]]] = {}
    for line in text.splitlines():
        columns = line.partition("#")[0].strip().split(":")
        if columns == [""]:
            continue
        if len(columns) != 3 or not all(
            column.isascii() and column.isdigit() for column in columns[1:]
        ):
            raise ValueError(f"not of the form user:first:count: {line!r}")
        first, count = int(columns[1]), int(columns[2])
        if not 0 < count <= _MAX_ID or first + count - 1 > _MAX_ID:
            raise ValueError(f"invalid id range: {line!r}")
        by_name.setdefault(columns[0], []).append((first, count))
    return by_name.get(str(uid)) or by_name.get(user_name, [])


def _look_up_account(spec: str) -> _Account:
    """Look up "user", "user:group", "uid" or "uid:gid". Errors: UsernsRemapError."""
    user, _, group = spec.partition(":")
    if user == DEFAULT_SPEC:
        return _ensure_default_account()
    account = _look_up_user(user)
    _check_group(group or (user if user.isdigit() else account.name))
    return account


def _look_up_user(text: str) -> _Account:
    try:
        entry = pwd.getpwuid(int(text)) if _is_number(text) else pwd.getpwnam(text)
    except (KeyError, OverflowError) as error:
        raise UsernsRemapError(f"userns-remap: there is no user {text} on this machine") from error
    return _Account(entry.pw_name, entry.pw_uid)


def _check_group(text: str) -> None:
    try:
        _ = grp.getgrgid(int(text)) if _is_number(text) else grp.getgrnam(text)
    except (KeyError, OverflowError) as error:
        raise UsernsRemapError(f"userns-remap: there is no group {text} on this machine") from error


def _is_number(text: str) -> bool:
    return text.isascii() and text.isdigit()


def _ensure_default_account() -> _Account:
    try:
        return _look_up_user(DEFAULT_USER)
    except UsernsRemapError:
        _run(
            "useradd", "--system", "--user-group", "--no-create-home",
            "--home-dir", "/nonexistent", "--shell", "/usr/sbin/nologin", DEFAULT_USER,
        )  # fmt: skip
        log.info("daemon.user_made", user=DEFAULT_USER)
        return _look_up_user(DEFAULT_USER)


def _ensure_ranges(account: _Account) -> None:
    for file, flag in ((_SUBUID, "--add-subuids"), (_SUBGID, "--add-subgids")):
        text = _read_subid_file(file)
        try:
            if parse_subordinate_ids(text, account.name, account.uid):
                continue
            first_id = find_free_range(text)
        except ValueError as error:
            raise UsernsRemapError(f"{file}: {error}") from error
        _run("usermod", flag, f"{first_id}-{first_id + _RANGE_SIZE - 1}", account.name)
        log.info("daemon.ids_given", user=account.name, file=str(file), first=first_id)


def find_free_range(text: str) -> int:
    """Return the first id above all ranges in a file like /etc/subuid.

    Errors:  ValueError.
    """
    first_id = _FIRST_SUBORDINATE_ID
    for line in text.splitlines():
        name = line.partition(":")[0]
        for start, count in parse_subordinate_ids(line, name, -1):
            first_id = max(first_id, start + count)
    return first_id


def _read_id_map(account: _Account, file: Path, kind: str) -> IdMap:
    try:
        ranges = parse_subordinate_ids(_read_subid_file(file), account.name, account.uid)
    except ValueError as error:
        raise UsernsRemapError(f"{file}: {error}") from error
    if not ranges:
        raise UsernsRemapError(
            f'no {kind} ranges found for user "{account.name}" in {file}: add a line '
            f"{account.name}:{_FIRST_SUBORDINATE_ID}:{_RANGE_SIZE}, with unused ids"
        )
    return IdMap.from_subordinate_ranges(ranges)


def _read_subid_file(file: Path) -> str:
    try:
        return file.read_text(encoding="utf-8", errors="replace")
    except FileNotFoundError:
        return ""
    except OSError as error:
        raise UsernsRemapError(f"cannot read {file}: {error.strerror}") from error


def _has_user_namespaces() -> bool:
    try:
        return int(_MAX_USER_NAMESPACES_SYSCTL.read_text()) > 0
    except (OSError, ValueError):
        return False


def _run(*command: str) -> None:
    """Run `useradd` or `usermod`. Errors: UsernsRemapError with the tool's error output."""
    subject = f"the user {DEFAULT_USER} for userns-remap"
    try:
        result = subprocess.run(
            command, capture_output=True, text=True, timeout=_TIMEOUT_S, check=False
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise UsernsRemapError(f"cannot create {subject}: {command[0]}: {error}") from error
    if result.returncode != 0:
        raise UsernsRemapError(f"cannot create {subject}: {command[0]}: {result.stderr.strip()}")
