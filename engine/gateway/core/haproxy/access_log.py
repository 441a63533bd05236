"""HAProxy's side of the access log: the format of its lines, and the ring that carries them.

HAProxy writes each line into a ring in its memory, and forwards the ring to the daemon's socket.
It never waits for the daemon: when the ring is full, it drops lines, and later says how many.

    KEY,STATE,STATUS DURATION TIME BYTES COUNTERS/STREAM CLIENT SERVER REASON METHOD {HOST} PATH

KEY starts with the service's id. STATE is HAProxy's termination state, or `E` if no request was
parsed; PATH is then the connection's error. TIME is the request's end, in microseconds. The fields
that clients control come last, and HAProxy writes their unprintable bytes as `#XX`.
"""

from __future__ import annotations

from typing import Final

from engine.gateway.core.haproxy.counting import COUNT_END, REQUEST_KEY
from engine.gateway.core.haproxy.entries import ROUTES
from engine.gateway.core.haproxy.slots import FIRST_PORT

COLLECTOR_ADDRESS: Final = ("127.0.0.1", FIRST_PORT - 1)
"""The daemon's socket in the gateway's network namespace.

It is not a Unix socket, because HAProxy 2.6 repeats a connection that fails at once in a busy loop.
"""
STREAM_MARK: Final = "stream"
"""The value of STREAM for an event stream or a gRPC call, whose cut end is no error.

The client of an event stream reconnects. A gRPC call that its task ends before the client has the
same termination state as one that breaks off.
"""
_MAX_LINE_BYTES: Final = 2048

RING: Final = f"""\
ring access
format raw
maxlen {_MAX_LINE_BYTES}
size {4 << 20}
timeout connect 1s
timeout server 24d
server daemon {COLLECTOR_ADDRESS[0]}:{COLLECTOR_ADDRESS[1]}
"""
LOG_TARGET: Final = f"log ring@access len {_MAX_LINE_BYTES} local0"

# Without the number of bytes, a line would be written at the head of the response.
FRONTEND_SETTINGS: Final = rf"""
{LOG_TARGET}
capture request header host len 255
log-format '%[{REQUEST_KEY}],%ts,%ST %Ta %[date(0,us)] %B {COUNT_END}/%[var(txn.stream)] \
    %[var(sess.client)] %s %[var(txn.reason)] %HM %hr %HPO'
error-log-format '%[var(sess.route),map({ROUTES}),field(4,~)],E,%ST 0 %[date(0,us)] 0 - \
    %ci - - - {{}} %[fc_err_str]'
"""


def name_reason(word: str) -> str:
    """Return a condition that is always true, and sets `txn.reason`; see `reasons.py`.

    As a rule's last condition, it costs nothing for the requests that the rule does not answer.
    """
    return f"{{ str({word}),set-var(txn.reason) -m found }}"
