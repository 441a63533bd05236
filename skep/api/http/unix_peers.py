"""Identify the peer of a Unix socket, by the ids that the kernel reports."""

from __future__ import annotations

import asyncio
import grp
import os
import pwd
import socket
import struct
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from pathlib import Path
from typing import Any, Final

from skep.api.access.principal import Principal, PrincipalKind

MAX_GROUPS: Final = 1024  # their names must fit into the header of a forwarded request
_UCRED: Final = struct.Struct("iII")
_SO_PEERGROUPS: Final = 59
_MAX_OPTION_BYTES: Final = 1024  # Python's limit, which is enough for 256 groups


def is_unix_peer(transport: Any) -> bool:
    """Return whether a connection is on a Unix socket."""
    sock = transport.get_extra_info("socket")
    return sock is not None and sock.family == socket.AF_UNIX


def identify_unix_peer(transport: Any) -> Principal:
    """Return the peer, without groups."""
    uid = _read_credentials(transport)[1]
    return _build_principal(uid, _get_cached_user_name(uid))


def start_group_lookup(transport: Any) -> asyncio.Future[Principal] | None:
    """Look up the peer and its groups in a thread, since the user database may be on the network.

    Returns None for root and for this process's own user, whose groups do not matter.
    """
    _, uid, gid = _read_credentials(transport)
    if uid in (0, os.geteuid()):
        return None
    gids = _read_supplementary_groups(transport)
    return asyncio.get_running_loop().run_in_executor(_get_executor(), _look_up, uid, gid, gids)


def peer_process_name(transport: Any) -> str:
    """Return the name of a Unix socket's peer process, or "". The peer can forge this name."""
    if not is_unix_peer(transport):
        return ""
    try:
        name = Path(f"/proc/{_read_credentials(transport)[0]}/comm").read_text(errors="replace")
    except OSError:  # it has exited, or runs in another PID namespace
        return ""
    return name.strip()


@cache
def _get_executor() -> ThreadPoolExecutor:
    """Return a dedicated thread pool, so that a slow user database cannot delay other work."""
    return ThreadPoolExecutor(4, "user-lookup")


def _read_credentials(transport: Any) -> tuple[int, int, int]:
    """Return the peer's process id, user id and primary group id."""
    sock = transport.get_extra_info("socket")
    pid, uid, gid = _UCRED.unpack(
        sock.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _UCRED.size)
    )
    return pid, uid, gid


def _read_supplementary_groups(transport: Any) -> list[int] | None:
    """Return the peer's group ids; None if it has too many, or the kernel does not report them."""
    sock = transport.get_extra_info("socket")
    try:
        packed = sock.getsockopt(socket.SOL_SOCKET, _SO_PEERGROUPS, _MAX_OPTION_BYTES)
    except OSError:
        return None
    return memoryview(packed).cast("I").tolist()


def _look_up(uid: int, gid: int, gids: list[int] | None) -> Principal:
    if gids is None:
        gids = os.getgrouplist(_get_name(pwd.getpwuid, uid), gid)
    unique = list(dict.fromkeys((gid, *gids)))[:MAX_GROUPS]
    groups = tuple(_get_name(grp.getgrgid, group) for group in unique)
    return _build_principal(uid, _get_name(pwd.getpwuid, uid), groups)


@cache
def _get_cached_user_name(uid: int) -> str:
    """Return the name of root or of this process's user; the name is cached until a restart."""
    return _get_name(pwd.getpwuid, uid)


def _build_principal(uid: int, user: str, groups: tuple[str, ...] = ()) -> Principal:
    name = f"{user}@{socket.gethostname()}"
    is_server_user = uid != 0 and uid == os.geteuid()
    return Principal(
        PrincipalKind.UNIX_USER, name, uid, groups=groups, is_server_user=is_server_user
    )


def _get_name(look_up: Callable[[int], tuple[Any, ...]], number: int) -> str:
    """Return the name of a user or group, or its number if the database has no entry."""
    try:
        return str(look_up(number)[0]).encode(errors="replace").decode()
    except KeyError:
        return str(number)
