"""The HAProxy rules that count requests, and the Lua script that counts those without a response.

table     sticky counter  key                    holds
requests  sc1             SERVICE/PERIOD/SIDE    the requests of rollouts and autoscaled services
started   sc1             SERVICE                the requests of all other services
answers   sc2             SERVER/KIND/KEY        tasks' responses during a rollout
traffic   sc2             SERVER/KIND/KEY        all other responses; gpt0 is the time of the last

KEY is the request's key in `requests` or `started`. `counts.py` describes the other parts and the
counters. It reads the first and third tables twice a second, so these stay small. `traffic.py`
reads all four.

No rule can track a counter once HAProxy has decided to answer a request itself. Such answers, and
requests whose clients leave, are therefore counted in Lua, which is too slow for other requests.

No rule runs at the end of a response, and in HAProxy 2.6 only the log line says how it ended. So
the daemon finds broken responses in the log, and adds them to these tables: see `BrokenResponse`.
"""

from __future__ import annotations

from itertools import pairwise
from typing import Final, NamedTuple

from engine.gateway.core.haproxy.counts import NO_PERIOD, TableRow
from skep.api.types.networking.gateway import LATENCY_BOUNDS_MS

GRPC_SERVER_FAULTS: Final = (2, 4, 12, 13, 14, 15)
"""gRPC's UNKNOWN, DEADLINE_EXCEEDED, UNIMPLEMENTED, INTERNAL, UNAVAILABLE and DATA_LOSS codes."""

LUA_FILE: Final = "unanswered.lua"
TAKE_UNANSWERED: Final = "take unanswered"
"""Prints a line `COUNT STATUS/SERVER/REASON/KEY` for each kind of request, then resets them.

STATUS is 0 if the client left before the response.
"""
REQUEST_KEY: Final = "var(txn.plan),field(4,~)"
COUNT_END: Final = (
    "%[sc2_inc_gpc1]/%[sc1_inc_gpc0]/"
    "%[var(txn.start),and(0),concat(///,txn.key),lua.count_unanswered]"
)
"""A part of the log format, which counts the requests that end in any way but one: see `counts`."""

TABLES: Final = """\
backend started
stick-table type string len 100 size 100k store conn_cnt,conn_cur,gpc0
backend traffic
stick-table type string len 200 size 1m store conn_cnt,gpc0,gpt0
"""

_LATENCIES: Final = "latencies.map"
_LUA_SOURCE: Final = f"""\
local counts = {{}}

function count_unanswered(kind)
    counts[kind] = (counts[kind] or 0) + 1
    return 1
end

core.register_converters("count_unanswered", count_unanswered)

core.register_cli({{"{'", "'.join(TAKE_UNANSWERED.split())}"}}, "", function(applet)
    local taken = counts
    counts = {{}}
    for kind, count in pairs(taken) do
        applet:send(count .. " " .. kind .. "\\n")
    end
end)
"""


class BrokenResponse(NamedTuple):
    """The server that broke off a response, and the request's KEY."""

    server: str
    request_key: str

    @property
    def row(self) -> TableRow:
        """The row whose gpc0 counts such errors. No status is 0, so no rule changes this row."""
        is_rollout = "/" in self.request_key and f"/{NO_PERIOD}/" not in self.request_key
        table = "answers" if is_rollout else "traffic"
        return TableRow(table, f"{self.server}/0-0/{self.request_key}")


def render_files() -> dict[str, str]:
    """Return the files that the rules need, by name."""
    bounds = [-1, *(1000 * bound for bound in LATENCY_BOUNDS_MS), 2**62]
    buckets = (f"{low + 1}:{high} {index}\n" for index, (low, high) in enumerate(pairwise(bounds)))
    return {_LATENCIES: "".join(buckets), LUA_FILE: _LUA_SOURCE}


def render_request_rules(is_steady: str) -> str:
    """Return the rules that note a request's start, and count it if the condition holds."""
    return f"""
http-request set-var(txn.start) date(0,us)
http-request track-sc1 {REQUEST_KEY},set-var(txn.key) table started if {is_steady}
"""


def render_response_rules() -> str:
    """Return the rules that count responses. They must be a frontend's last rules for responses.

    `txn.start` is unset once a response is counted. If it is still set when the request is logged,
    the client has left.
    """
    faults = " ".join(map(str, GRPC_SERVER_FAULTS))
    return rf"""
http-response set-var-fmt(txn.answer) \
    %s/%[date(0,us),sub(txn.start),unset-var(txn.start),map_int({_LATENCIES},0)]-%ST/%[var(txn.key)]
http-response track-sc2 var(txn.answer) table answers \
    if {{ var(txn.limit) -m found }} !{{ var(txn.key) -m end /{NO_PERIOD}/stable }}
http-response track-sc2 var(txn.answer) table traffic
http-response sc-set-gpt0(2) date
http-response set-var(txn.failed) sc2_inc_gpc0 \
    if {{ status ge 500 }} || {{ res.hdr_val(grpc-status) {faults} }}
http-after-response allow if {{ sc2_tracked }}
http-after-response set-var(txn.failed) sc1_inc_gpc1 if {{ status ge 500 }}
# Without a reason, a status below 500 is the 400 that HAProxy sends to a client that has left.
http-after-response set-var-fmt(txn.own) %[status]/%[srv_name]/%[var(txn.reason)] \
    if {{ status ge 500 }} || {{ var(txn.reason) -m found }}
# A Lua action that answers holds Lua's lock while these rules run, so it counts for itself.
http-after-response set-var(txn.own) \
    var(txn.own),concat(/,txn.own_key),lua.count_unanswered,unset-var(txn.start) \
    if {{ var(txn.own) -m found }} !{{ var(txn.is_counted) -m found }} \
    {{ {REQUEST_KEY},set-var(txn.own_key) -m found }}
"""
