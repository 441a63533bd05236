"""Rules for the headers that tell tasks about the client: `Forwarded` and `X-Forwarded-…`.

They run after the headers of untrusted clients are deleted, so any that remain come from a trusted
proxy. A proxy usually sends only one of the two forms. The rules derive the other from it, so that
an application gets the same answer from both.
"""

from __future__ import annotations

from typing import Final

_PROTO: Final = "proto=%[req.hdr(x-forwarded-proto,1),field(1,;)]"
_HOST: Final = 'host="%[req.hdr(x-forwarded-host,1),json]"'
_CLIENT: Final = "req.hdr_ip(x-forwarded-for,-1)"
# The `X-Forwarded-…` header, and the parameter of `Forwarded` whose first group has its value.
_PARAMETERS: Final = (
    ("proto", r"proto=\x22?([a-z]++)"),
    ("host", r"host=\x22?([a-z0-9._:\x5b\x5d-]++)"),
    ("for", r"for=\x22?(?|\x5b([0-9a-f:.]++)\x5d|([0-9.]++))"),
)


def render_translation_rules() -> str:
    """Return the rules that add `X-Forwarded-…` for a proxy that sends only `Forwarded`."""
    rules = rf"""
http-request set-var(txn.forwarded) req.hdr(forwarded,-1) \
    if {_has("forwarded")} !{_has("x-forwarded-for")} !{_has("x-forwarded-proto")}
"""
    for name, parameter in _PARAMETERS:
        pattern = f"(?i)^(?:.*;)?{parameter}.*"
        rules += rf"""
http-request set-header x-forwarded-{name} '%[var(txn.forwarded),regsub("{pattern}","\1")]' \
    if {{ var(txn.forwarded) -m reg '{pattern}' }} !{_has(f"x-forwarded-{name}")}
"""
    return rules


def render_forwarding_rules(scheme: str) -> str:
    """Return the rules that add the missing headers, and append the connection's client."""
    quoted_client = rf'{_CLIENT},regsub("(.*:.*)","\"[\1]\"")'
    return rf"""
http-request add-header x-forwarded-proto {scheme} unless {_has("x-forwarded-proto")}
http-request add-header x-forwarded-host %[req.fhdr(host)] unless {_has("x-forwarded-host")}
http-request add-header x-forwarded-port %[req.hdr(x-forwarded-host,1),field(-1,:)] \
    if {{ req.hdr(x-forwarded-host,1) -m reg ':[0-9]{{1,5}}$' }} !{_has("x-forwarded-port")}
http-request add-header x-forwarded-port 443 \
    if {{ req.hdr(x-forwarded-proto,1) -i https wss }} !{_has("x-forwarded-port")}
http-request add-header x-forwarded-port 80 unless {_has("x-forwarded-port")}
http-request add-header forwarded 'for=%[{quoted_client}];{_PROTO};{_HOST}' \
    if {{ {_CLIENT} -m found }} !{_has("forwarded")}
http-request add-header x-real-ip %[{_CLIENT}] if {{ {_CLIENT} -m found }} !{_has("x-real-ip")}
http-request add-header x-real-ip %[var(sess.client)] unless {_has("x-real-ip")}
http-request set-header x-forwarded-for '{_join_lines("x-forwarded-for")}%[var(sess.client)]'
http-request set-header forwarded \
    '{_join_lines("forwarded")}%[var(sess.forwarded)];{_PROTO};{_HOST}'
"""


def _join_lines(header: str) -> str:
    """Return a log-format string for a header's last three lines, each followed by a comma.

    The lines are merged because many applications read only one line of a repeated header.
    """
    return "".join(f'%[req.fhdr({header},{line}),concat(", ")]' for line in (-3, -2, -1))


def _has(header: str) -> str:
    return f"{{ req.fhdr({header}) -m found }}"
