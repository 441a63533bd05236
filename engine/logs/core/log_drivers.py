"""The registry of remote log drivers, which send log lines to a server."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from msgspec import Struct

from engine.logs.core import fluentd, gelf, journald, syslog
from engine.logs.core.line_reader import LogLine
from engine.logs.core.log_server import LogServer
from engine.logs.core.log_source import LogSource

Options = Mapping[str, str]
LineEncoder = Callable[[LogLine], list[bytes]]


class LogDriver(Struct, frozen=True):
    """A remote log driver: its options, its servers in the order to try them, and its encoder.

    `check_options` raises InvalidArgument for invalid values; `list_servers` and `create_encoder`
    assume valid options.
    """

    options: frozenset[str]
    check_options: Callable[[Options], object]
    list_servers: Callable[[Options], tuple[LogServer, ...]]
    create_encoder: Callable[[LogSource, Options], LineEncoder]


REMOTE_DRIVERS: Mapping[str, LogDriver] = {
    "fluentd": LogDriver(
        fluentd.OPTIONS, fluentd.check_options, fluentd.list_servers, fluentd.create_encoder
    ),
    "gelf": LogDriver(gelf.OPTIONS, gelf.check_options, gelf.list_servers, gelf.create_encoder),
    "journald": LogDriver(
        journald.OPTIONS, journald.list_servers, journald.list_servers, journald.create_encoder
    ),
    "syslog": LogDriver(
        syslog.OPTIONS, syslog.check_options, syslog.list_servers, syslog.create_encoder
    ),
}
