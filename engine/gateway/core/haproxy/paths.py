"""The canonical form in which a request's path is compared with the paths of routes.

Only letters, digits and `-._~` are literal in it, and escapes are in upper case. It has no empty or
`.` segments, and no `;parameters`. An encoded slash stays a part of its segment. Tasks get the path
as the client sent it.
"""

from __future__ import annotations

import re
from typing import Final
from urllib.parse import quote, unquote_to_bytes

# Longer than any route's path, and short enough to fit a buffer once every byte is encoded.
_MAX_COMPARED_BYTES: Final = 4000


def encode_route_path(path: str) -> str:
    """Return a route's path in the form that `render_path_rules` gives to `txn.path`."""
    protected = re.sub("(?i)%(25|2F|00)", lambda escape: f"%25{escape[1].upper()}", path)
    return quote(unquote_to_bytes(protected), safe="/").rstrip("/")


def render_path_rules() -> str:
    """Return the rules that set `txn.path`. Most paths are already canonical, and skip the work."""
    converters = (
        'regsub(";[^/]*","",g)',
        r'regsub("(/(\.|%2e)?(?=/))+","",gi)',
        f"bytes(0,{_MAX_COMPARED_BYTES})",
        # These escapes survive the decoding. A stray percent sign counts as an encoded one.
        'regsub("%25|%(?![0-9a-f]{2})","%2525",gi)',
        'regsub("%2f","%252F",gi)',
        'regsub("%00","%2500",g)',
        "url_dec,url_enc",
        'regsub("%2F","/",g)',
    )
    return rf"""
http-request set-var(txn.path) path
http-request set-var(txn.path) 'path,{",".join(converters)}' \
    if !is_ordinary {{ var(txn.path) -m reg '[^A-Za-z0-9._~/-]|/\.?/' }}
"""
