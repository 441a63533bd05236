"""HAProxy's request rules, which implement routing, canary weights and sticky sessions.

The rules are the same for all routes. They look up a route's plan, a string with its backends and
canary settings, in the maps that `entries.py` builds. A plan has one destination (a group of
backends) for the stable tasks and, during a rollout, further destinations for the canary tasks.

Every rule adds latency, even if its condition is false. The rules are therefore ordered from
the most to the least common case, and `allow` skips the rest as soon as the backend is known.
"""

from __future__ import annotations

from typing import Final

from engine.gateway.core.haproxy import counting
from engine.gateway.core.haproxy.access_log import FRONTEND_SETTINGS, STREAM_MARK, name_reason
from engine.gateway.core.haproxy.counts import FOLLOWS
from engine.gateway.core.haproxy.entries import (
    HTTPS_PORT_KEY,
    PROXIES,
    ROUTES,
    SAMPLE_RANGE,
    PlanField,
    SplitMode,
)
from engine.gateway.core.haproxy.forwarding import (
    IS_PROXIED,
    render_direct_client_rules,
    render_proxied_client_rules,
    render_proxy_detection_rules,
)
from engine.gateway.core.haproxy.listeners import (
    FIND_PLAN,
    render_balancer_rule,
    render_unknown_host_rules,
)
from engine.gateway.core.haproxy.options.action import DISCARD_RULE
from engine.gateway.core.haproxy.options.action import RULES as OPTION_RULES
from engine.gateway.core.haproxy.ordinary import RULE as ORDINARY_RULE
from engine.gateway.core.haproxy.pages import render_page_rules
from engine.gateway.core.haproxy.paths import render_path_rules
from engine.gateway.core.haproxy.sticky import render_task_cookie_rules, render_task_side_rule
from engine.gateway.core.haproxy.syntax import render_syntax_rules
from engine.gateway.core.haproxy.validation import MAX_MATCHES

# Multiples of the golden ratio form a low-discrepancy sequence, so any run of consecutive requests
# matches the canary weight to within a few requests.
_GOLDEN_STEP: Final = 1640531527
_MASK32: Final = f"and({SAMPLE_RANGE - 1})"
# HAProxy cannot fetch a header or cookie whose name is in a variable. As a workaround, the name is
# prepended to the headers, and this regex finds it again with a back-reference. The result is the
# value with its preceding delimiter, or an empty string.
_FIND_FIELD: Final = (
    r"(?s)^(?:h([^\r]*+).*?\n\1:( [^\r]*+)"
    r"|c([^\r]*+).*?\ncookie:(?:[^\r]*?;)?? *+\3(=[^;\r]*+))?.*"
)
_DOT_SEGMENT: Final = r"(?i)(/|\\|%2f|%5c)(\.|%2e){2}($|/|\\|;|%2f|%5c|%3b)"
_PLAIN_TEXT: Final = "content-type text/plain"
_RETURN_NOT_FOUND: Final = f'return status 404 {_PLAIN_TEXT} string "unknown host or path"'
# STICKY and the later fields are empty. Comparing a plan's end is cheaper than finding a field.
_IS_STEADY_AND_NOT_STICKY: Final = f"{{ var(txn.plan) -m end ~~|||{SplitMode.STEADY} }}"
_MAX_RETRYABLE_BODY_BYTES: Final = 16384
MAX_WAITING_REQUESTS: Final = 1000
"""Limits each service's cold-start queue, so that a failed start cannot exhaust the connections."""


def render_route_port_rules() -> str:
    """Return the rules for the per-route ports, where the connection determines the route."""
    return f"""
tcp-request session set-var(sess.port) dst_port
tcp-request session set-var(sess.route) dst,concat(:,sess.port),map({ROUTES})
tcp-request session reject unless {_is_set("sess.route")}
{_render_session_rules()}
http-request set-var(txn.plan) var(sess.route),map({ROUTES})
{_render_header_trust_rules()}
{_render_backend_rules("http", "reject", "route-removed")}
"""


def render_host_rules(scheme: str) -> str:
    """Return the rules for port 80 or 443, where the host and path determine the route."""
    return rf"""
{render_balancer_rule()}
{_render_session_rules()}
http-request set-var(txn.host) req.fhdr(host,1),lower,field(1,:/*),rtrim(.)
{render_path_rules()}
http-request set-var(txn.plan) var(txn.host),{FIND_PLAN}
http-request set-var(txn.plan) \
    'var(txn.host),regsub("^[a-z0-9_-]+\.","*."),set-var(txn.wildcard),{FIND_PLAN}' \
    unless {_is_set("txn.plan")}
{render_unknown_host_rules()}
http-request return status 400 {_PLAIN_TEXT} string "the path has a .. segment\n" \
    if !is_ordinary {{ {_field(PlanField.HAS_PREFIX)} -m str 1 }} \
    {{ path_reg -- '{_DOT_SEGMENT}' }} {name_reason("dot-segment")}
{_render_header_trust_rules()}
{_render_acme_and_redirect_rules() if scheme == "http" else ""}
{_render_backend_rules(scheme, _RETURN_NOT_FOUND, "unknown-host")}
"""


def _render_session_rules() -> str:
    return rf"""
tcp-request session set-var-fmt(sess.client) %[src]
tcp-request session set-var-fmt(sess.address) %[src,hex,length]/%[src,hex]
tcp-request session set-var-fmt(sess.forwarded) 'for=%[src]'
tcp-request session set-var-fmt(sess.forwarded) 'for="[%[src]]"' \
    if {{ var(sess.client) -m sub : }}
{ORDINARY_RULE}
{render_syntax_rules()}
# After a reload, the old worker takes one more request on each idle connection, since closing it
# could fail a request that is on its way. Its routes are out of date, so the new worker serves it.
http-request allow if {{ stopping }}
"""


def _render_acme_and_redirect_rules() -> str:
    """Return the rules that answer ACME HTTP-01 challenges and redirect HTTP to HTTPS."""
    thumbprint = f"str(acme/),concat(,txn.host),map({ROUTES})"
    return rf"""
http-request return status 200 {_PLAIN_TEXT} lf-string '%[path,field(4,/)].%[{thumbprint}]' \
    if !is_ordinary {{ path_beg /.well-known/ }} \
    {{ path_reg '^/\.well-known/acme-challenge/[A-Za-z0-9_-]{{1,200}}$' }} \
    {{ {thumbprint} -m found }} {name_reason("acme-challenge")}
acl has_certificate str(https/),concat(,txn.host),map({ROUTES}) -m found
acl has_certificate var(txn.wildcard),regsub(^,https/),map({ROUTES}) -m found
# Only a trusted proxy can still have this header.
acl may_be_plain req.hdr(x-forwarded-proto) -i https
acl may_be_plain var(txn.plan),field(2,~),concat(/plain),map({ROUTES}) -m found
http-request redirect code 308 \
    location https://%[var(txn.host)]%[str({HTTPS_PORT_KEY}),map({ROUTES})]%[pathq] \
    if has_certificate {_is_set("txn.plan")} !may_be_plain {name_reason("https-redirect")}
"""


def _render_header_trust_rules() -> str:
    """Return the rules that delete forwarding headers, unless the client is a trusted proxy."""
    trust = _field(PlanField.TRUST)
    return rf"""
acl is_trusted var(txn.plan) -m beg everybody
acl is_trusted {trust},concat(/,sess.address),map_beg({PROXIES}) -m found
http-request del-header '(?i)^(forwarded$|x[-_]forwarded[-_]|x[-_]real[-_]ip$)' -m reg \
    unless is_ordinary || !{{ var(txn.plan) -m beg nobody }} is_trusted
{render_proxy_detection_rules()}
"""


def _render_backend_rules(scheme: str, reject_action: str, reason: str) -> str:
    """Return the rules that select a backend. `reject_action` runs if there is no plan."""
    return rf"""
{OPTION_RULES}
{render_direct_client_rules(scheme)}
# A connection that a task upgraded to HTTP/2 would be a tunnel past all rules.
http-request del-header upgrade if !is_ordinary {{ req.hdr(upgrade) -i h2c }}
{counting.render_request_rules(_has_mode(SplitMode.STEADY))}
http-request allow if {_IS_STEADY_AND_NOT_STICKY} !{IS_PROXIED}
{render_proxied_client_rules(scheme)}
{render_task_cookie_rules()}
http-request allow if {_has_mode(SplitMode.STEADY)}
{DISCARD_RULE}
http-request {reject_action} if !{_is_set("txn.plan")} {name_reason(reason)}
http-request set-var(txn.limit) {_field(PlanField.THRESHOLD)}
{render_page_rules()}
{render_task_side_rule()}
{_render_weight_rules()}
{_render_match_rules()}
http-response set-var(txn.stream) str({STREAM_MARK}) \
    if {{ res.fhdr(content-type) -m beg -i text/event-stream application/grpc }}
http-response track-sc0 srv_name table streams if {{ status 101 }} \
    || {_is_set("txn.stream")} {{ res.fhdr(content-type) -m beg -i text/event-stream }}
{counting.render_response_rules()}
{FRONTEND_SETTINGS}
# The slot of a removed route may serve another service by the time that a request has waited.
use_backend none if {{ var(txn.waited) -m found }} \
    !{{ var(txn.waited),map({ROUTES}) -m found }}
use_backend successor unless {_is_set("txn.plan")}
use_backend %[var(txn.plan),field(5,~)] \
    if {{ req.fhdr(content-type) -m reg '^application/grpc($|[+;])' }}
{_render_retryable_rules()}
"""


def _render_retryable_rules() -> str:
    """Return the rules that select the HTTP backend, or the plan's backend for retryable requests.

    A request is retryable if its method is idempotent (RFC 9110, 9.2.2), and it fits into a
    buffer. WebSockets and event streams are excluded, so that they survive a short outage.
    """
    return rf"""
acl is_streamed req.hdr_val(content-length) gt {_MAX_RETRYABLE_BODY_BYTES}
acl is_streamed req.fhdr(accept) -m beg -i text/event-stream
acl has_stream_header req.fhdr(transfer-encoding) -m found
acl has_stream_header req.fhdr(expect) -m found
acl has_stream_header req.fhdr(upgrade) -m found
# Over HTTP/2, a body of unknown length has no header at all.
use_backend %[var(txn.plan),field(2,~)] if !{{ var(txn.plan),field(3,~),nbsrv gt 0 }} \
    || !{{ method GET HEAD OPTIONS DELETE }} !{{ method PUT }} \
    || {{ method PUT }} !{{ req.fhdr(content-length) -m found }} \
    || is_streamed || !is_ordinary has_stream_header
use_backend %[var(txn.plan),field(3,~)]
"""


def _render_weight_rules() -> str:
    """Return the rules that split by canary weight.

    After these rules, the first destination in `txn.plan` is the one selected for the request.
    """
    is_weighted = _has_mode(SplitMode.WEIGHTED)
    return rf"""
# No route uses counter 0, so requests whose side is decided do not skew the share of the others.
http-request track-sc0 int(0) table sequences if {_is_set("txn.follows")} {is_weighted}
http-request track-sc0 {_field(PlanField.SEQUENCE)} table sequences if {is_weighted}
http-request set-var(txn.plan) {_field(PlanField.CANARY)} \
    if {{ sc0_inc_gpc0,mul({_GOLDEN_STEP}),{_MASK32},sub(txn.limit) lt 0 }}
{_render_count_rules("{ sc0_tracked }")}
{_render_wait_rule()} {{ sc0_tracked }}
http-request allow if {{ sc0_tracked }}
"""


def _render_match_rules() -> str:
    """Return the rules that split by header, cookie or sticky session, and otherwise by weight.

    `txn.wanted` is the expected value of a header or cookie, and `txn.chosen` is the destination
    of a matching request. `txn.place` is the user's sequence number, kept in the sticky cookie.
    `txn.draw` is a 32-bit sample; if it is below the threshold, the request goes to the canary.
    """
    matches = ""
    for index in range(MAX_MATCHES):
        position, variable = PlanField.MATCHES + 2 * index, f"txn.match{index}"
        matches += rf"""
{_render_field_lookup(position, variable)}
http-request set-var(txn.wanted) {_field(position + 1)} if {_is_set(variable)}
http-request set-var(txn.chosen) {_field(PlanField.MATCHED)} \
    if {_is_set(variable)} {{ var(txn.wanted) -m str any }} \
    || {{ var({variable}),hex,strcmp(txn.wanted) eq 0 }}
"""
    sets_cookie = f"{{ {_field(PlanField.SETS_COOKIE)} -m str 1 }}"
    return rf"""
http-request set-var-fmt(txn.headers) "\r\n%[req.hdrs]"
{matches}
{_render_field_lookup(PlanField.STICKY, "txn.user")}
http-request set-var(txn.salt) {_field(PlanField.SALT)}
# The gateway's own cookie holds the user's place in the sequence, so new users keep the share.
http-request set-var(txn.place) var(txn.user),ltrim(=) \
    if {{ var(txn.user) -m reg '^=[0-9]{{1,10}}$' }} {sets_cookie}
http-request set-var(txn.draw) \
    var(txn.user),set-var(txn.follows),concat(/,txn.salt),xxh32,{_MASK32} \
    if {{ var(txn.user),length gt 1 }}
http-request track-sc0 {_field(PlanField.SEQUENCE)} table sequences \
    if !{_is_set("txn.chosen")} !{_is_set("txn.draw")}
http-request set-var(txn.place) sc0_inc_gpc0,add(proc.first_place),{_MASK32}
http-request set-var-fmt(txn.cookie) \
    '%[{_field(PlanField.STICKY)},ltrim(c),url_dec]=%[var(txn.place)]' \
    if {{ sc0_tracked }} {sets_cookie}
http-request set-var(txn.draw) var(txn.place),{_MASK32},mul({_GOLDEN_STEP}),add(txn.salt),{_MASK32}
http-request set-var(txn.plan) {_field(PlanField.CANARY)} if {{ var(txn.draw),sub(txn.limit) lt 0 }}
http-request set-var(txn.plan) var(txn.chosen)
{_render_count_rules("TRUE")}
{_render_wait_rule()}
http-after-response add-header set-cookie '%[var(txn.cookie)]; Path=/; HttpOnly; SameSite=Lax' \
    if {_is_set("txn.cookie")}
"""


def _render_count_rules(condition: str) -> str:
    """Return the rules that count a request at its destination, if the condition holds.

    `txn.follows` is set if an earlier request has decided the side. Such requests count apart.
    """
    return rf"""
http-request set-var(txn.plan) 'var(txn.plan),regsub("/(stable|canary)~","/\1{FOLLOWS}~")' \
    if {_is_set("txn.follows")} {condition}
http-request track-sc1 {counting.REQUEST_KEY},set-var(txn.key) table requests if {condition}
"""


def _render_wait_rule() -> str:
    """Return the rule that holds a request during a cold start, until its backend has a task."""
    return (
        "http-request lua.wait_for_task if { var(txn.plan) -m reg ~wait~[0-9] } "
        f"{{ var(txn.plan),field(2,~),nbsrv eq 0 }} {{ sc1_conn_cur le {MAX_WAITING_REQUESTS} }}"
    )


def _render_field_lookup(position: int, variable: str) -> str:
    return rf"""
http-request set-var({variable},ifnotempty) \
    '{_field(position)},url_dec,concat(,txn.headers),regsub("{_FIND_FIELD}","\2\4")' \
    unless {{ {_field(position)} -m str -- - }}
"""


def _field(position: int) -> str:
    return f"var(txn.plan),field({position},|)"


def _has_mode(mode: SplitMode) -> str:
    return f"{{ var(txn.plan) -m end {mode} }}"


def _is_set(variable: str) -> str:
    return f"{{ var({variable}) -m found }}"
