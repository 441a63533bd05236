"""Messages and options of the log drivers that send to a server."""

from __future__ import annotations

import gzip
import struct
import zlib
from collections.abc import Mapping

import pytest
from msgspec import json, msgpack

from engine.logs.core.line_reader import LogLine
from engine.logs.core.log_drivers import REMOTE_DRIVERS
from engine.logs.core.log_options import check_log_config
from engine.logs.core.log_server import LogServer, TlsOptions
from engine.logs.core.log_source import LogSource
from skep.api.errors import InvalidArgument
from skep.api.types.containers import LogConfig

STAMP = b"2026-01-02T15:04:05.123456789+01:00"
OUT = LogLine(b"stdout", STAMP, b"hi")
ERR = LogLine(b"stderr", STAMP, b"oh")
SOURCE = LogSource(
    container_id="ab" * 32,
    name="web",
    image_name="busybox",
    tag="web-tag",
    extra={"com.example.tier": "front\nend"},
    host="box",
    pid=7,
)


def write(driver: str, line: LogLine, options: Mapping[str, str] | None = None) -> list[bytes]:
    """Return the messages of a line."""
    return REMOTE_DRIVERS[driver].create_encoder(SOURCE, options or {})(line)


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({}, b"<30>Jan  2 15:04:05 web-tag[7]: hi\n"),
        ({"syslog-format": "rfc3164"}, b"<30>Jan  2 15:04:05 box web-tag[7]: hi\n"),
        (
            {"syslog-format": "rfc5424", "syslog-facility": "local0"},
            b"<134>1 2026-01-02T15:04:05+01:00 box web-tag 7 web-tag - hi\n",
        ),
        (
            {"syslog-format": "rfc5424micro", "syslog-address": "tcp+tls://h"},
            b"66 <30>1 2026-01-02T15:04:05.123456+01:00 box web-tag 7 web-tag - hi\n",
        ),
    ],
)
def test_syslog_formats(options: dict[str, str], expected: bytes) -> None:
    """Over TLS, the length precedes the message."""
    assert write("syslog", OUT, options) == [expected]


def test_stderr_has_the_severity_of_errors() -> None:
    assert write("syslog", ERR)[0].startswith(b"<27>")
    assert b"\nPRIORITY=3\n" in write("journald", ERR)[0]


@pytest.mark.parametrize(
    ("address", "servers"),
    [
        ("udp://192.0.2.1", [LogServer(network="udp", host="192.0.2.1", port=514)]),
        ("tcp://[2001:db8::1]:99", [LogServer(network="tcp", host="2001:db8::1", port=99)]),
        (
            "tcp+tls://logs.example:6514",
            [LogServer(network="tcp", host="logs.example", port=6514, tls=TlsOptions())],
        ),
        (
            "unix:///dev/log",
            [
                LogServer(network="unixgram", path="/dev/log"),
                LogServer(network="unix", path="/dev/log"),
            ],
        ),
    ],
)
def test_syslog_addresses(address: str, servers: list[LogServer]) -> None:
    """The port is optional."""
    assert servers == list(REMOTE_DRIVERS["syslog"].list_servers({"syslog-address": address}))


def test_only_a_true_value_skips_tls_verification() -> None:
    """Docker also skips verification for "false", which no user intends."""
    options = {"syslog-address": "tcp+tls://h", "syslog-tls-skip-verify": "false"}
    (server,) = REMOTE_DRIVERS["syslog"].list_servers(options)
    assert server.tls is not None
    assert server.tls.verify

    (server,) = REMOTE_DRIVERS["syslog"].list_servers({**options, "syslog-tls-skip-verify": "true"})
    assert server.tls is not None
    assert not server.tls.verify


def test_journald_fields() -> None:
    """The names are Docker's; a value with newlines is prefixed with its length."""
    (message,) = write("journald", LogLine(b"stdout", STAMP, b"hi", 2, is_last=False))

    for field in (
        b"MESSAGE=hi",
        b"PRIORITY=6",
        b"CONTAINER_ID=abababababab",
        b"CONTAINER_ID_FULL=" + b"ab" * 32,
        b"CONTAINER_NAME=web",
        b"CONTAINER_TAG=web-tag",
        b"SYSLOG_IDENTIFIER=web-tag",
        b"IMAGE_NAME=busybox",
        b"SYSLOG_TIMESTAMP=2026-01-02T14:04:05.123456789Z",
        b"CONTAINER_PARTIAL_MESSAGE=true",
        b"CONTAINER_PARTIAL_ORDINAL=2",
        b"CONTAINER_PARTIAL_LAST=false",
        b"COM_EXAMPLE_TIER\n" + struct.pack("<Q", 9) + b"front\nend",
    ):
        assert field + b"\n" in message


def test_gelf_over_tcp_is_nul_terminated_json() -> None:
    """The container's names are additional fields."""
    (message,) = write("gelf", OUT, {"gelf-address": "tcp://h:1"})

    assert message.endswith(b"\0")
    decoded = json.decode(message[:-1])
    assert (decoded["short_message"], decoded["level"], decoded["host"]) == ("hi", 6, "box")
    assert decoded["timestamp"] == 1767362645.123
    assert (decoded["_container_name"], decoded["_com.example.tier"]) == ("web", "front\nend")


def test_gelf_splits_long_messages_into_chunks() -> None:
    """All chunks carry the message's id."""
    line = LogLine(b"stdout", STAMP, b"x" * 4000)
    options = {"gelf-address": "udp://h:1", "gelf-compression-type": "none"}

    datagrams = write("gelf", line, options)

    assert [datagram[10:12] for datagram in datagrams] == [bytes((n, 4)) for n in range(4)]
    assert len({datagram[:10] for datagram in datagrams}) == 1
    assert max(map(len, datagrams)) <= 1420
    assert (
        json.decode(b"".join(datagram[12:] for datagram in datagrams))["short_message"]
        == "x" * 4000
    )


@pytest.mark.parametrize(
    ("packing", "unpack"), [("gzip", gzip.decompress), ("zlib", zlib.decompress)]
)
def test_gelf_compresses_datagrams(packing: str, unpack: object) -> None:
    options = {"gelf-address": "udp://h:1", "gelf-compression-type": packing}

    (datagram,) = write("gelf", OUT, options)

    assert callable(unpack)
    assert json.decode(unpack(datagram))["short_message"] == "hi"


def test_fluentd_message_has_tag_time_record_and_options() -> None:
    (message,) = write("fluentd", OUT)

    tag, event_time, record, option = msgpack.decode(message)
    assert (tag, event_time, option) == ("web-tag", 1767362645, {})
    assert record == {
        "container_id": "ab" * 32,
        "container_name": "/web",
        "source": "stdout",
        "log": "hi",
        "com.example.tier": "front\nend",
    }


def test_fluentd_ack_has_the_size_of_the_chunk_id_reply() -> None:
    """The connection reads a fixed number of bytes per acknowledgement."""
    options = {"fluentd-request-ack": "true", "fluentd-sub-second-precision": "1"}

    (message,) = write("fluentd", OUT, options)

    _, event_time, _, option = msgpack.decode(message)
    (server,) = REMOTE_DRIVERS["fluentd"].list_servers(options)
    assert server.ack_bytes == len(msgpack.encode({"ack": option["chunk"]}))
    assert event_time == msgpack.Ext(0, struct.pack(">II", 1767362645, 123456789))


@pytest.mark.parametrize(
    ("driver", "options", "message"),
    [
        ("syslog", {"syslog-address": "host:514"}, "should be in form proto://address, got host"),
        ("syslog", {"syslog-address": "http://host"}, "should be in form proto://address"),
        ("syslog", {"syslog-address": "udp://host:x"}, "should be in form proto://address"),
        ("syslog", {"syslog-facility": "24"}, "invalid syslog facility"),
        ("syslog", {"syslog-format": "json"}, "Invalid syslog format"),
        ("gelf", {}, "gelf-address is a required parameter"),
        ("gelf", {"gelf-address": "http://h:1"}, "gelf: endpoint needs to be TCP or UDP"),
        ("gelf", {"gelf-address": "udp://h"}, "gelf: please provide gelf-address as proto://host"),
        (
            "gelf",
            {"gelf-address": "tcp://h:1", "gelf-compression-type": "gzip"},
            "compression is only supported on UDP",
        ),
        (
            "gelf",
            {"gelf-address": "udp://h:1", "gelf-compression-level": "10"},
            'unknown value "10" for log opt "gelf-compression-level"',
        ),
        ("fluentd", {"fluentd-address": "h:x"}, "invalid fluentd-address h:x"),
        ("fluentd", {"fluentd-async": "maybe"}, 'strconv.ParseBool: parsing "maybe"'),
        ("fluentd", {"fluentd-retry-wait": "5"}, 'invalid duration "5"'),
    ],
)
def test_bad_values_are_refused(driver: str, options: dict[str, str], message: str) -> None:
    with pytest.raises(InvalidArgument, match=r".*") as caught:
        REMOTE_DRIVERS[driver].check_options(options)
    assert message in caught.value.message


@pytest.mark.parametrize(
    ("driver", "address", "expected"),
    [
        ("fluentd", ":24225", LogServer(network="tcp", host="127.0.0.1", port=24225)),
        ("fluentd", "tls://h", LogServer(network="tcp", host="h", port=24224, tls=TlsOptions())),
        ("syslog", "udp://:514", LogServer(network="udp", host="127.0.0.1", port=514)),
        ("gelf", "udp://:12201", LogServer(network="udp", host="127.0.0.1", port=12201)),
    ],
)
def test_docker_address_forms_are_parsed(driver: str, address: str, expected: LogServer) -> None:
    assert REMOTE_DRIVERS[driver].list_servers({f"{driver}-address": address}) == (expected,)


def test_fluentd_accepts_a_reconnect_interval() -> None:
    check_log_config(LogConfig("fluentd", {"fluentd-async-reconnect-interval": "5s"}))


def test_syslog_sends_no_empty_line() -> None:
    assert write("syslog", LogLine(b"stdout", STAMP, b"")) == []
