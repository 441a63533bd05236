"""Parse a password file in the format of Apache's `htpasswd`: one `USER:HASH` on each line."""

from __future__ import annotations

import codecs
import re
from typing import Final

MAX_USERS: Final = 500
MAX_BCRYPT_COST: Final = 12
"""A check takes a third of a second at this cost, and other services' logins wait for it."""

_MIN_BCRYPT_COST: Final = 4
_USER: Final = re.compile(r"[^\x00-\x20\x7f](?:[^\x00-\x1f\x7f]{0,98}[^\x00-\x20\x7f])?")
_BCRYPT: Final = re.compile(r"\$2[aby]\$([0-9]{2})\$[./A-Za-z0-9]{53}")
_MD5_OR_SHA1: Final = re.compile(
    r"\$(?:apr1|1)\$[!-#%-~]{0,8}\$[./A-Za-z0-9]{22}|\{SHA\}[+/A-Za-z0-9]{27}="
)
_REMEDY: Final = "write the line with `htpasswd -nB USER`"


def decode_text(data: bytes) -> str:
    """Decode UTF-8, or the UTF-16 that PowerShell writes. Errors: UnicodeDecodeError."""
    is_utf16 = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    return data.decode("utf-16" if is_utf16 else "utf-8-sig")


def parse_htpasswd(data: bytes) -> tuple[tuple[str, str], ...]:
    """Return each user's name and hash. Errors: ValueError, which never quotes the data."""
    try:
        lines = re.split(r"\r\n?|\n", decode_text(data))
    except UnicodeDecodeError:
        raise ValueError("it is not text in UTF-8") from None
    hashes: dict[str, str] = {}
    for number, line in enumerate(map(str.strip, lines), start=1):
        if not line or line.startswith("#"):
            continue
        # As in Apache and nginx, a third field is a comment.
        user, hashed, *_ = *line.split(":"), ""
        if problem := _find_problem(user, hashed, is_repeated=user in hashes):
            raise ValueError(f"line {number} {problem}")
        hashes[user] = hashed
        if len(hashes) > MAX_USERS:
            raise ValueError(f"it has more than {MAX_USERS} users")
    if not hashes:
        raise ValueError(f"it has no user: {_REMEDY}")
    return tuple(hashes.items())


def _find_problem(user: str, hashed: str, *, is_repeated: bool) -> str:
    if not hashed or not _USER.fullmatch(user):
        return f"is not USER:HASH: {_REMEDY}"
    if is_repeated:
        return "repeats a user: remove one of the lines"
    if bcrypt := _BCRYPT.fullmatch(hashed):
        if _MIN_BCRYPT_COST <= int(bcrypt[1]) <= MAX_BCRYPT_COST:
            return ""
        return (
            f"has the bcrypt cost {int(bcrypt[1])}, but the gateway checks only {_MIN_BCRYPT_COST} "
            f"to {MAX_BCRYPT_COST}: {_REMEDY}"
        )
    if hashed.startswith("$$"):
        return "has each $ doubled, as in a stack file: write them once"
    return "" if _MD5_OR_SHA1.fullmatch(hashed) else f"has no bcrypt, MD5 or SHA-1 hash: {_REMEDY}"
