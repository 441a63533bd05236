"""HAProxy's rules for requests. They are the same for all routes, and read `entries` from maps."""

from __future__ import annotations

from typing import Final

from engine.gateway.core.haproxy.entries import DRAWS, PREFIXES, ROUTES, Flag, PlanField
from engine.gateway.core.haproxy.validation import MAX_MATCHES

LATENCIES: Final = "latencies.map"
GRPC_SERVER_FAULTS: Final = (2, 4, 12, 13, 14, 15)
"""UNKNOWN, DEADLINE_EXCEEDED, UNIMPLEMENTED, INTERNAL, UNAVAILABLE and DATA_LOSS."""

# Multiples of the golden ratio fill a range more evenly than any others, so every run of requests
# has the wanted share, to within a few requests.
_GOLDEN_STEP: Final = 1640531527
_WRAP: Final = f"and({DRAWS - 1})"
# HAProxy cannot fetch a header or cookie whose name is in a variable. This expression gets the
# name on a line before the headers, and finds it again by a back-reference. It leaves the value
# with the character before it, or nothing.
_FIND_FIELD: Final = (
    r"(?s)^(?:h([^\r]*+).*?\n\1:( [^\r]*+)"
    r"|c([^\r]*+).*?\ncookie:(?:[^\r]*?;)?? *+\3(=[^;\r]*+))?.*"
)
_DOT_SEGMENT: Final = r"(?i)(/|\\|%2f|%5c)(\.|%2e){2}($|/|\\|;|%2f|%5c|%3b)"

_CLIENT: Final = r"""
tcp-request session set-var-fmt(sess.client) %[src]
tcp-request session set-var(sess.scheme) str(http)
tcp-request session set-var(sess.scheme) str(https) if { so_name -m str https }
tcp-request session set-var-fmt(sess.forwarded) 'for=%[src];proto=%[var(sess.scheme)]'
tcp-request session set-var-fmt(sess.forwarded) 'for="[%[src]]";proto=%[var(sess.scheme)]' \
    if { var(sess.client) -m sub : }
"""
# After a reload, the old worker takes one more request on each idle connection, since closing it
# could fail a request that is on its way. Its routes are out of date, so the new worker serves it.
_HAND_OVER: Final = """
http-request allow if { stopping }
use_backend successor if { stopping } !{ var(txn.flags) -m found }
"""


def route_port_rules() -> str:
    """Return the rules of the routes' own ports, where a connection belongs to one route."""
    return f"""
tcp-request session set-var(sess.port) dst_port
tcp-request session set-var(sess.route) dst,concat(:,sess.port),map({ROUTES})
tcp-request session reject unless {_found("sess.route")}
{_CLIENT}
{_HAND_OVER}
http-request set-var(txn.plan) var(sess.route),map({ROUTES})
http-request reject unless {_found("txn.plan")}
{_read_plan("sess.route")}
http-request set-var(txn.trusted) bool(1) if {_has(Flag.INSIDE)}
{_forward("sess.route")}
"""


def host_rules() -> str:
    """Return the rules of ports 80 and 443, where each request names its route."""
    lookup = f"concat(,txn.path,/),map_beg({PREFIXES})"
    not_found = "http-request return status 404 content-type text/plain string"
    return rf"""
{_CLIENT}
{_HAND_OVER}
acl is_challenge path_reg '^/\.well-known/acme-challenge/[A-Za-z0-9_-]{{1,200}}$'
http-request set-var(txn.host) 'req.fhdr(host),lower,regsub("\.?(:[0-9]*)?$","")'
{not_found} "unknown host\n" unless {{ var(txn.host) -m reg '^[a-z0-9_][a-z0-9_.-]*$' }}
http-request set-var(txn.path) path
http-request set-var(txn.thumbprint) str(acme/),concat(,txn.host),map({ROUTES}) if is_challenge
http-request return status 200 content-type text/plain \
    lf-string '%[path,field(4,/)].%[var(txn.thumbprint)]' if {_found("txn.thumbprint")}
http-request set-var(txn.wildcard) var(txn.host),field(2,.,0)
http-request set-var(txn.rule) var(txn.host),{lookup}
http-request set-var(txn.rule) str(*.),concat(,txn.wildcard),{lookup} unless {_found("txn.rule")}
http-request set-var(txn.route) var(txn.rule),field(1,|)
http-request set-var(txn.plan) var(txn.route),map({ROUTES})
{not_found} "unknown host or path\n" unless {_found("txn.plan")}
http-request return status 400 content-type text/plain string "the path has a .. segment\n" \
    if {_has(Flag.HAS_PREFIX, "txn.rule")} {{ path_reg -- '{_DOT_SEGMENT}' }}
{_read_plan("txn.route")}
acl has_certificate str(https/),concat(,txn.host),map({ROUTES}) -m found
acl has_certificate str(https/*.),concat(,txn.wildcard),map({ROUTES}) -m found
acl is_plain var(sess.scheme) -m str http
acl came_by_https req.hdr(x-forwarded-proto) -i https
http-request redirect code 308 location https://%[var(txn.host)]%[pathq] \
    if is_plain has_certificate !{_found("txn.trusted")} || is_plain has_certificate !came_by_https
{_forward("txn.route")}
"""


def _read_plan(route: str) -> str:
    return rf"""
http-request set-var(txn.flags) {_plan(PlanField.FLAGS)}
http-request set-var(txn.backends) {_plan(PlanField.STABLE)}
http-request set-var-fmt(txn.address) /%[var({route})]/%[src,hex,length]/%[src,hex] \
    if {_has(Flag.TRUSTS_PROXIES)}
http-request set-var(txn.trusted) var(txn.address),map_beg({PREFIXES})
"""


def _forward(route: str) -> str:
    """Return the rules from the known plan to the backend; steady traffic leaves them early."""
    return rf"""
{_forwarding_headers()}
# A connection that a task upgraded to HTTP/2 would be a tunnel past all rules.
http-request del-header upgrade if {{ req.hdr(upgrade) -i h2c }}
http-request set-log-level silent unless {_has(Flag.SPLIT)}
http-request allow unless {_has(Flag.SPLIT)}
{_choose_side(route)}
{_count()}
use_backend %[var(txn.backends),field(2,/)] \
    if {{ req.fhdr(content-type) -m reg '^application/grpc($|[+;])' }}
use_backend %[var(txn.backends),field(1,/)]
"""


def _forwarding_headers() -> str:
    trusted = _found("txn.trusted")
    lines = [
        "http-request del-header '(?i)^(forwarded$|x[-_]forwarded[-_]|x[-_]real[-_]ip$)' -m reg "
        f"unless {trusted}"
    ]
    for name, value in (
        ("x-forwarded-for", "%[var(sess.client)]"),
        ("forwarded", '%[var(sess.forwarded)];host="%[req.fhdr(host),json]"'),
    ):
        # Many programs read only one line of a header, so a single line is extended.
        lines += [
            f"http-request set-var(txn.{name[0]}_line) req.fhdr({name}) "
            f"if {trusted} {{ req.fhdr_cnt({name}) eq 1 }}",
            f"http-request set-header {name} '%[var(txn.{name[0]}_line)], {value}' "
            f"if {_found(f'txn.{name[0]}_line')}",
            f"http-request add-header {name} '{value}' unless {_found(f'txn.{name[0]}_line')}",
        ]
    for name, value in (
        ("x-forwarded-proto", "%[var(sess.scheme)]"),
        ("x-forwarded-host", "%[req.fhdr(host)]"),
    ):
        lines.append(
            f"http-request add-header {name} {value} "
            f"unless {trusted} {{ req.fhdr({name}) -m found }}"
        )
    return "\n".join(lines)


def _choose_side(route: str) -> str:
    """Return the rules that set `txn.side` to stable, canary or chosen."""
    chosen = "http-request set-var(txn.side) str(chosen) if"
    matches = ""
    for index in range(MAX_MATCHES):
        position, found = PlanField.MATCHES + 2 * index, f"txn.match{index}"
        matches += rf"""
{_find_field(position, found)}
http-request set-var(txn.wanted) {_plan(position + 1)} if {_found(found)}
{chosen} {_found(found)} {{ var(txn.wanted) -m str any }} \
    || {{ var({found}),hex,strcmp(txn.wanted) eq 0 }}
"""
    undecided = f"!{_found('txn.side')} !{_found('txn.draw')}"
    return rf"""
http-request set-var-fmt(txn.headers) "\r\n%[req.hdrs]" if {_has(Flag.READS_FIELDS)}
{chosen} {_has(Flag.PREVIEW, "txn.rule")} {_has(Flag.HAS_CANARIES)}
{matches}
{_find_field(PlanField.STICKY, "txn.user")}
http-request set-var(txn.salt) {_plan(PlanField.SALT)}
# The gateway's own cookie holds the user's place in the sequence, so new users keep the share.
http-request set-var(txn.place) var(txn.user),bytes(1),concat() \
    if {_has(Flag.SETS_COOKIE)} {{ var(txn.user) -m reg '^=[0-9]{{1,10}}$' }}
http-request set-var(txn.draw) var(txn.user),concat(/,txn.salt),xxh32,{_WRAP} \
    if {{ var(txn.user),length gt 1 }} !{_found("txn.place")}
http-request track-sc0 var({route}) table sequences if {undecided} !{_found("txn.place")}
http-request set-var(txn.place) sc0_inc_gpc0,add(proc.first_place),{_WRAP} if {{ sc0_tracked }}
http-request set-var-fmt(txn.cookie) \
    '%[{_plan(PlanField.STICKY)},bytes(1),concat(),url_dec]=%[var(txn.place)]' \
    if {_has(Flag.SETS_COOKIE)} {{ sc0_tracked }}
http-request set-var(txn.draw) var(txn.place),{_WRAP},mul({_GOLDEN_STEP}),add(txn.salt),{_WRAP}
http-request set-var(txn.limit) {_plan(PlanField.LIMIT)}
http-request set-var(txn.side,ifnotexists) str(canary) if {{ var(txn.draw),sub(txn.limit) lt 0 }}
http-request set-var(txn.backends) {_plan(PlanField.CANARY)} if {_found("txn.side")}
http-request set-var(txn.side,ifnotexists) str(stable)
"""


def _find_field(position: int, variable: str) -> str:
    return (
        f"http-request set-var({variable},ifnotempty) '{_plan(position)},url_dec,"
        rf"""concat(,txn.headers),regsub("{_FIND_FIELD}","\2\4")' """
        f"if {_found('txn.headers')} {{ {_plan(position)},length gt 0 }}"
    )


def _count() -> str:
    """Return the rules that fill the tables which `counts` reads."""
    faults = " ".join(map(str, GRPC_SERVER_FAULTS))
    return rf"""
http-request set-var(txn.count) {_plan(PlanField.PERIOD)},concat(/,txn.side)
http-request set-var(txn.start) date(0,us)
http-request track-sc1 var(txn.count) table requests
http-response allow unless {_found("txn.count")}
http-response set-var(txn.bucket) date(0,us),sub(txn.start),map_int({LATENCIES},0)
http-response set-var(txn.failed) str(/failed) \
    if {{ status ge 500 }} || {{ res.hdr_val(grpc-status) {faults} }}
http-response track-sc2 var(txn.count),concat(/,txn.bucket),concat(,txn.failed) table answers
http-after-response allow unless {_found("txn.count")}
http-after-response set-var(txn.counted) sc_inc_gpc1(1) \
    if !{_found("txn.bucket")} {{ status ge 500 }}
http-after-response add-header set-cookie '%[var(txn.cookie)]; Path=/; HttpOnly; SameSite=Lax' \
    if {_found("txn.cookie")}
# The log is not read. Its format counts the requests that end in any way but one: see `counts`.
log ring@discarded local0
log-format %[sc_inc_gpc0(1)]
"""


def _plan(position: int) -> str:
    return f"var(txn.plan),field({position},|)"


def _has(flag: Flag, variable: str = "txn.flags") -> str:
    return f"{{ var({variable}) -m sub {flag} }}"


def _found(variable: str) -> str:
    return f"{{ var({variable}) -m found }}"
