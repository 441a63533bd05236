"""Recognize an *ordinary* request, so that the rules for other requests need not examine it.

It is valid (see `syntax.py`), its path is canonical (see `paths.py`) and has no segment that starts
with a dot, and it has no forwarding header, `Upgrade`, `Expect` or `Transfer-Encoding`. A rule that
only looks for one of these tests the ACL `is_ordinary` first, which costs less than another search.
"""

from __future__ import annotations

from typing import Final

VALID_HEADER: Final = r"[-!\x23-\x27*+.0-9^-z|~]++: [^\x00\r\n]*+\r\n"

_UNUSUAL_NAME: Final = "forwarded|x[-_]forwarded|x[-_]real|upgrade:|expect:|transfer-encoding:"
_HEADERS: Final = rf"\A(?:(?!{_UNUSUAL_NAME}){VALID_HEADER}|(?!))*+\r\n\z"
_URL: Final = r"\A(?=/)(?:/[A-Za-z0-9_~-][A-Za-z0-9._~-]*+|(?!))*+/?(?:\?[^#]*+)?\z"

# If a fetch, a match or the assignment fails, no rule is skipped.
RULE: Final = rf"""
acl is_ordinary var(txn.is_ordinary) -m found
http-request set-var(txn.is_ordinary) bool(true) \
    if {{ url -m reg '{_URL}' }} {{ req.hdrs -m reg '{_HEADERS}' }} {{ req.ver 1.1 2.0 }}
"""
