"""Resolve `--user` ("user", "uid" or "user:group") with an image's /etc/passwd and /etc/group."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from msgspec import Struct

from skep.api.errors import InvalidArgument

_MAX_ID = 2**31 - 1


class ProcessUser(Struct, frozen=True):
    """A process's uid, gid and supplementary groups, without duplicates."""

    uid: int = 0
    gid: int = 0
    groups: tuple[int, ...] = ()


class NoSuchUser(InvalidArgument):
    """The user was not found in the image's /etc/passwd."""

    def __init__(self, name: str) -> None:
        super().__init__(f"unable to find user {name}: no matching entries in passwd file")


class NoSuchGroup(InvalidArgument):
    """The group was not found in the image's /etc/group."""

    def __init__(self, name: str) -> None:
        super().__init__(f"unable to find group {name}: no matching entries in group file")


class IdOutOfRange(InvalidArgument):
    """A numeric id is negative or above 2^31-1, so system tools could misinterpret it."""

    def __init__(self) -> None:
        super().__init__("uids and gids must be in range 0-2147483647")


def resolve_user(
    spec: str, passwd: bytes, group: bytes, group_add: Sequence[str] | None = None
) -> ProcessUser:
    """Return the uid, gid and supplementary groups for `spec`; an empty spec means root.

    `passwd` and `group` are the contents of the image's /etc/passwd and /etc/group.

    A number is always an id and never a name, even if the file has such a name: otherwise an image
    could make `USER 1000` mean root. Malformed lines of the files are skipped.
    Errors:  NoSuchUser, NoSuchGroup, IdOutOfRange.
    """
    user_part, _, group_part = spec.partition(":")
    numeric_uid = _parse_id(user_part or "0")
    entry = _find_account(user_part, numeric_uid, passwd)
    if entry is not None:
        name, uid, gid = entry
    elif numeric_uid is not None:
        name, uid, gid = "", numeric_uid, 0
    else:
        raise NoSuchUser(user_part)
    groups: list[int] = []
    if group_part:
        gid = _resolve_gid(group_part, group)
    elif name:
        groups = [group_id for _, group_id, members in _parse_groups(group) if name in members]
    groups += [_resolve_gid(added, group) for added in group_add or []]
    return ProcessUser(uid, gid, tuple(dict.fromkeys([gid, *groups])))


def _find_account(name: str, numeric_uid: int | None, passwd: bytes) -> tuple[str, int, int] | None:
    for fields in _split_entries(passwd):
        uid, gid = _parse_id_field(fields, 2), _parse_id_field(fields, 3)
        if uid is None or gid is None:
            continue
        if (fields[0] == name) if numeric_uid is None else (uid == numeric_uid):
            return fields[0], uid, gid
    return None


def _resolve_gid(text: str, group: bytes) -> int:
    number = _parse_id(text)
    if number is not None:
        return number
    for name, gid, _ in _parse_groups(group):
        if name == text:
            return gid
    raise NoSuchGroup(text)


def _parse_groups(group: bytes) -> Iterator[tuple[str, int, list[str]]]:
    for fields in _split_entries(group):
        gid = _parse_id_field(fields, 2)
        if gid is not None:
            members = fields[3].split(",") if len(fields) > 3 else []
            yield fields[0], gid, members


def _split_entries(content: bytes) -> Iterator[list[str]]:
    for line in content.decode(errors="replace").split("\n"):
        text = line.strip()
        if text and not text.startswith("#"):
            yield text.split(":")


def _parse_id_field(fields: list[str], index: int) -> int | None:
    try:
        return _parse_id(fields[index]) if len(fields) > index else None
    except IdOutOfRange:
        return None


def _parse_id(text: str) -> int | None:
    if not text.lstrip("-").isdecimal() or not text.isascii():
        return None
    if text.startswith("-") or len(text) > 10 or int(text) > _MAX_ID:
        raise IdOutOfRange
    return int(text)
