"""Rules for the headers that tell tasks about the client: `Forwarded` and `X-Forwarded-…`.

They run after the headers of untrusted clients are deleted, so any that remain come from a trusted
proxy, and the request counts as *proxied*. A proxy usually sends only one of the two forms. The
rules derive the other from it, so that an application gets the same answer from both.
"""

from __future__ import annotations

from typing import Final

IS_PROXIED: Final = "{ var(txn.is_proxied) -m found }"

_PROTO: Final = "req.hdr(x-forwarded-proto,1)"
_HOST: Final = "req.hdr(x-forwarded-host,1)"
_CLIENT: Final = "req.hdr_ip(x-forwarded-for,-1)"
# The `X-Forwarded-…` header, and the parameter of `Forwarded` whose first group has its value.
_PARAMETERS: Final = (
    ("proto", r"proto=\x22?([a-z]++)"),
    ("host", r"host=\x22?([a-z0-9._:\x5b\x5d-]++)"),
    ("for", r"for=\x22?(?|\x5b([0-9a-f:.]++)\x5d|([0-9.]++))"),
)


def render_proxy_detection_rules() -> str:
    """Return the rules that mark a proxied request, and translate `Forwarded` if it is alone."""
    rules = rf"""
http-request set-var(txn.is_proxied) bool(true) \
    if !{{ var(txn.plan) -m beg nobody }} {{ req.hdr_names -m sub forwarded x-real-ip }}
http-request set-var(txn.forwarded) req.hdr(forwarded,-1) \
    if {IS_PROXIED} !{_has("x-forwarded-for")} !{_has("x-forwarded-proto")}
"""
    for name, parameter in _PARAMETERS:
        pattern = f"(?i)^(?:.*;)?{parameter}.*"
        rules += rf"""
http-request set-header x-forwarded-{name} '%[var(txn.forwarded),regsub("{pattern}","\1")]' \
    if {{ var(txn.forwarded) -m reg '{pattern}' }} !{_has(f"x-forwarded-{name}")}
"""
    return rules


def render_direct_client_rules(scheme: str) -> str:
    """Return the rules that add all headers to a request that is not proxied."""
    host = "req.fhdr(host,1)"  # HAProxy keeps only one, but without a number it looks for more
    headers = {
        "x-forwarded-for": "%[var(sess.client)]",
        "x-real-ip": "%[var(sess.client)]",
        "x-forwarded-proto": scheme,
        "x-forwarded-host": f"%[{host}]",
        "x-forwarded-port": _format_port(host, 443 if scheme == "https" else 80),
        "forwarded": f'%[var(sess.forwarded)];proto={scheme};host="%[{host},json]"',
    }
    return "\n".join(
        f"http-request add-header {name} '{value}' unless {IS_PROXIED}"
        for name, value in headers.items()
    )


def render_proxied_client_rules(scheme: str) -> str:
    """Return the rules that add the headers which a proxy omitted, and append the proxy itself."""
    has_client = f"{{ {_CLIENT} -m found }}"
    quoted_client = rf'%[{_CLIENT},regsub("(.*:.*)","\"[\1]\"")]'
    parameters = f'proto=%[{_PROTO},field(1,;)];host="%[{_HOST},json]"'
    defaults = (
        ("x-forwarded-proto", scheme, ""),
        ("x-forwarded-host", "%[req.fhdr(host)]", ""),
        ("x-forwarded-port", _format_port(_HOST, 443), f"{{ {_PROTO} -i https wss }}"),
        ("x-forwarded-port", _format_port(_HOST, 80), ""),
        ("forwarded", f"for={quoted_client};{parameters}", has_client),
        ("x-real-ip", f"%[{_CLIENT}]", has_client),
        ("x-real-ip", "%[var(sess.client)]", ""),
    )
    additions = "\n".join(
        f"http-request add-header {name} '{value}' if {IS_PROXIED} !{_has(name)} {condition}"
        for name, value, condition in defaults
    )
    return rf"""
{additions}
http-request set-header x-forwarded-for '{_join_lines("x-forwarded-for")}%[var(sess.client)]' \
    if {IS_PROXIED}
http-request set-header forwarded \
    '{_join_lines("forwarded")}%[var(sess.forwarded)];{parameters}' if {IS_PROXIED}
"""


def _format_port(host: str, default: int) -> str:
    """Return a log-format string for the port in a host, which may be a bracketed IPv6 address."""
    return f'%[{host},rtrim(:),concat(:{default}),field(-1,"]"),field(2,:),and(65535)]'


def _join_lines(header: str) -> str:
    """Return a log-format string for a header's last three lines, each followed by a comma.

    The lines are merged because many applications read only one line of a repeated header.
    """
    return "".join(f'%[req.fhdr({header},{line}),concat(", ")]' for line in (-3, -2, -1))


def _has(header: str) -> str:
    return f"{{ req.fhdr({header}) -m found }}"
