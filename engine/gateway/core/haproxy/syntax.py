"""Rules that reject the dangerous part of what HAProxy's relaxed parser accepts.

nginx and Traefik accept bytes above 127 in a URL, such as an unencoded query. HAProxy does so only
with an option that also accepts invalid header names and versions, fragments, and a URL that
contradicts `Host`. A task could read such a request differently (request smuggling), so these rules
run first.
"""

from __future__ import annotations

from typing import Final

from engine.gateway.core.haproxy.access_log import name_reason
from engine.gateway.core.haproxy.ordinary import VALID_HEADER

GLOBAL_SETTINGS: Final = """\
# nginx speaks HTTP/1.0 to its upstream by default, also for a DELETE with a body.
h1-accept-payload-with-any-method"""
DEFAULT_SETTINGS: Final = """\
.if version_atleast(3.1)
option accept-unsafe-violations-in-http-request
.else
option accept-invalid-http-request
.endif"""

_VALID_HEADERS: Final = rf"\A(?:{VALID_HEADER}|(?!))*+\r\n\z"
_SCHEME_AND_USER: Final = r"[A-Za-z][A-Za-z0-9+.-]*+://(?:[!$-.0-;=A-Z_a-z~]*+@)?"
_HOST: Final = r"[A-Za-z0-9._~%:\x5b\x5d-]++"
# A path, `*`, an absolute URL, or the bare host of a CONNECT request.
_VALID_URL: Final = rf"^(?:/[^#]*+|\*|{_SCHEME_AND_USER}{_HOST}(?:[/?][^#]*+)?|{_HOST})$"


def render_syntax_rules() -> str:
    """Return the rules that must precede all rules that act on a request."""
    return rf"""
# The end of such a request is uncertain, so nothing more is read from its connection.
# The last alternative never holds; it only names the reason.
http-request deny status 400 content-type text/plain string "malformed request\n" \
    hdr connection close unless is_ordinary \
    || {{ req.hdrs -m reg '{_VALID_HEADERS}' }} {{ url -m reg '{_VALID_URL}' }} \
    {{ req.ver -m reg '^[0-9]\.[0-9]$' }} || !{name_reason("malformed-request")}
# RFC 9112, 3.2.2: the host in an absolute URL replaces the header.
http-request set-header host '%[url,regsub("^(?:{_SCHEME_AND_USER})?({_HOST}).*","\1")]' \
    if !is_ordinary !{{ url -m beg / * }} {{ fc_http_major 1 }}
"""
