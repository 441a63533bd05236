"""The records of the access log, and their conversion from HAProxy's lines and into API entries.

`core/haproxy/access_log.py` of the gateway defines the lines.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable
from http import HTTPStatus
from typing import Final

from msgspec import Struct

from engine.gateway.core.haproxy.access_log import STREAM_MARK
from engine.gateway.core.haproxy.backends import parse_task_id
from engine.gateway.core.haproxy.counting import BrokenResponse
from engine.gateway.core.reasons import REASONS, explain_connection_error, explain_termination
from skep.api.types.monitoring.traffic import GatewayLogEntry
from skep.process.times import to_api_time

SLOW_MS: Final = 1000

# A line that HAProxy has truncated lacks the last fields.
_LINE: Final = re.compile(
    r"(?P<key>[^ ,]*),(?P<state>\S+),(?P<status>-?\d+) (?P<duration>-?\d+) (?P<time>\d+) "
    r"(?P<size>\d+) (?P<marks>\S+) (?P<client>\S+) (?P<server>\S+) (?P<reason>\S+) "
    r"(?P<method>\S*)(?: (?:\{(?P<host>[^}|]*)[^}]*\}?)? ?(?P<path>.*))?"
)
_ESCAPED_BYTE: Final = re.compile(r"#([0-9A-F]{2})")
# A fragment or a path parameter (`;jsessionid=…`) can hold a credential, as a query can.
_PATH_END: Final = re.compile(r"[?;]|#23")
_PORT: Final = re.compile(r":\d*$")
_MAX_METHOD_LENGTH: Final = 32
_ABSENT: Final = ("-", "<BADREQ>")
_CLIENT_REASONS: Final = ("client-left", "client-left-early")


class LogRecord(Struct, array_like=True, frozen=True, gc=False):
    """A request, or with `loss` a note about requests that are missing. New fields go last.

    reason:  a key of `REASONS`; "" if a task's response has reached the client.
    omitted: the number of similar requests that have no record of their own.
    """

    time_us: int
    service_id: str = ""
    task_id: str = ""
    client: str = ""
    method: str = ""
    host: str = ""
    path: str = ""
    status: int = 0
    duration_ms: int = 0
    size_bytes: int = 0
    reason: str = ""
    is_refused: bool = False
    omitted: int = 0
    loss: str = ""

    @property
    def is_notable(self) -> bool:
        """Whether the record is kept apart, so that ordinary requests cannot displace it."""
        is_error = self.status >= HTTPStatus.INTERNAL_SERVER_ERROR
        return bool(is_error or self.is_refused or self.loss or self.is_slower_than(SLOW_MS))

    def is_slower_than(self, limit_ms: float) -> bool:
        """Return whether the request took longer. A long-lived WebSocket is not slow."""
        return self.duration_ms > limit_ms and self.status != HTTPStatus.SWITCHING_PROTOCOLS


def parse_line(line: bytes, omitted: int = 0) -> LogRecord | None:
    """Return the record for one of HAProxy's lines; None if it is not such a line."""
    if (match := _LINE.fullmatch(line.decode("ascii", "backslashreplace"))) is None:
        return None
    key, state, code, duration, time_us, size, _, client, server, reason, method, host, path = (
        match.groups("")
    )
    service_id, status = key.partition("/")[0], max(int(code), 0)
    task_id = parse_task_id(server) if ":" in server else ""
    if state == "E":
        reason, path = explain_connection_error(path, status), ""
    elif reason == "-":
        reason = explain_termination(state, status, has_task=bool(task_id))
    is_own_success = state[0] == "L" and status < HTTPStatus.BAD_REQUEST
    return LogRecord(
        time_us=int(time_us),
        service_id="" if service_id == "-" else service_id,
        task_id=task_id,
        client="" if client == "-" else client,
        method=_clean(method[:_MAX_METHOD_LENGTH]),
        host=_clean(_PORT.sub("", host.rpartition("@")[2])).lower(),
        path=_clean(_PATH_END.split(path, 1)[0]),
        status=0 if reason == "client-left" else status,
        duration_ms=max(int(duration), 0),
        size_bytes=int(size),
        reason=reason,
        is_refused=bool(reason) and reason not in _CLIENT_REASONS and not is_own_success,
        omitted=omitted,
    )


def count_broken_responses(lines: Iterable[bytes], since_us: int) -> Counter[BrokenResponse]:
    """Count the responses with a 2xx status that their tasks have broken off since a time.

    A 5xx is an error already, and a task that refuses an upload may close without reading it.
    """
    counts: Counter[BrokenResponse] = Counter()
    # This loop sees every request of the node, so it parses only those that a server has ended.
    for line in (line for line in lines if b",S" in line):
        match = _LINE.fullmatch(line.decode("ascii", "backslashreplace"))
        if match is None or match["marks"].endswith(STREAM_MARK) or int(match["time"]) < since_us:
            continue
        status = int(match["status"])
        reason = explain_termination(match["state"], status, has_task=True)
        if reason == "task-broke-off" and HTTPStatus.OK <= status < HTTPStatus.MULTIPLE_CHOICES:
            counts[BrokenResponse(match["server"], match["key"])] += 1
    return counts


def _clean(text: str) -> str:
    """Write HAProxy's escaped bytes, and spaces, as a URL does; return "" for an absent field."""
    if text in _ABSENT:
        return ""
    return (_ESCAPED_BYTE.sub(r"%\1", text) if "#" in text else text).replace(" ", "%20")


def build_entry(record: LogRecord) -> GatewayLogEntry:
    """Convert a record for the API. Only a manager can add the names of node, service and task."""
    return GatewayLogEntry(
        Time=to_api_time(record.time_us * 1000),
        Client=record.client,
        Method=record.method,
        Host=record.host,
        Path=record.path,
        Status=record.status,
        DurationMs=record.duration_ms,
        Bytes=record.size_bytes,
        ServiceID=record.service_id,
        TaskID=record.task_id,
        Reason=REASONS.get(record.reason, record.reason),
        Omitted=record.omitted,
        Warning=record.loss,
    )
