"""The registry of remote log drivers, which send log lines to a server."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from engine.core.logs import fluentd, gelf, journald, syslog
from engine.core.logs.line_reader import LogLine
from engine.core.logs.log_server import LogServer
from engine.core.logs.log_source import LogSource

Options = Mapping[str, str]
LineWriter = Callable[[LogLine], list[bytes]]


@dataclass(frozen=True, slots=True)
class LogDriver:
    """A remote log driver: its options, its servers in the order to try them, and its encoder.

    `check` raises InvalidArgument for invalid values; `servers` and `writer` assume valid options.
    """

    options: frozenset[str]
    check: Callable[[Options], object]
    servers: Callable[[Options], tuple[LogServer, ...]]
    writer: Callable[[LogSource, Options], LineWriter]


REMOTE_DRIVERS: Mapping[str, LogDriver] = {
    "fluentd": LogDriver(fluentd.OPTIONS, fluentd.check, fluentd.servers, fluentd.writer),
    "gelf": LogDriver(gelf.OPTIONS, gelf.check, gelf.servers, gelf.writer),
    "journald": LogDriver(journald.OPTIONS, journald.servers, journald.servers, journald.writer),
    "syslog": LogDriver(syslog.OPTIONS, syslog.check, syslog.servers, syslog.writer),
}
