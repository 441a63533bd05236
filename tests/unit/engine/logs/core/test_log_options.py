"""Validate and interpret log driver options."""

from __future__ import annotations

import pytest

from engine.logs.core.log_options import Rotation, check_log_config, parse_rotation
from skep.api.errors import InvalidArgument
from skep.api.types.containers import LogConfig


@pytest.mark.parametrize(
    ("driver", "options", "expected"),
    [
        ("json-file", {}, None),
        ("json-file", {"max-file": "3"}, None),
        ("json-file", {"max-size": "10m"}, Rotation(10_000_000, 1, compress=False)),
        (
            "json-file",
            {"max-size": "1.5k", "max-file": "3", "compress": "true"},
            Rotation(1500, 3, compress=True),
        ),
        ("local", {}, Rotation(20 << 20, 5, compress=True)),
        ("local", {"max-size": "0"}, None),
        ("local", {"max-file": "1", "compress": "false"}, Rotation(20 << 20, 1, compress=False)),
        ("none", {}, None),
        ("syslog", {}, Rotation(20 << 20, 5, compress=True)),
        (
            "journald",
            {"cache-max-size": "1m", "cache-max-file": "2", "tag": "x"},
            Rotation(1_000_000, 2, compress=True),
        ),
    ],
)
def test_rotation_limits_match_docker(
    driver: str, options: dict[str, str], expected: Rotation | None
) -> None:
    """Sizes are decimal; `max-file` without `max-size` has no effect."""
    assert parse_rotation(LogConfig(driver, options)) == expected


@pytest.mark.parametrize(
    ("driver", "options", "message"),
    [
        ("json-file", {"foo": "1"}, "unknown log opt 'foo' for json-file log driver"),
        ("local", {"labels": "x"}, "unknown log opt 'labels' for log driver local"),
        ("awslogs", {}, "logger: no log driver named 'awslogs' is registered"),
        ("syslog", {"max-size": "1m"}, "unknown log opt 'max-size' for syslog log driver"),
        ("syslog", {"syslog-address": "x"}, "syslog-address should be in form proto://address"),
        ("gelf", {"gelf-address": "udp://h:1", "x": ""}, 'unknown log opt "x" for gelf log driver'),
        ("journald", {"cache-disabled": "x"}, "invalid value for option cache-disabled: x"),
        ("plugin", {"cache-max-size": "big"}, "invalid value for max-size: big"),
        ("json-file", {"max-size": "-1"}, "invalid size: '-1'"),
        ("json-file", {"max-size": "0"}, "max-size must be a positive number"),
        ("json-file", {"max-file": "x"}, 'strconv.Atoi: parsing "x": invalid syntax'),
        ("json-file", {"max-file": "0"}, "max-file cannot be less than 1"),
        (
            "json-file",
            {"compress": "true", "max-size": "1m"},
            "compress cannot be true when max-file is less than 2 or max-size is not set",
        ),
        ("json-file", {"compress": "maybe"}, 'strconv.ParseBool: parsing "maybe": invalid syntax'),
        ("local", {"max-file": "1"}, "compression cannot be enabled when max file count is 1"),
        ("local", {"max-size": "abc"}, "invalid value for max-size: abc: invalid size: 'abc'"),
        ("local", {"compress": "x"}, "error reading compress log option: strconv.ParseBool"),
        ("json-file", {"labels-regex": "("}, "error parsing regexp: "),
        ("json-file", {"tag": "{{.Foo"}, "template: log-tag:1: unclosed action"),
        ("json-file", {"mode": "foo"}, "logger: logging mode not supported: foo"),
        (
            "json-file",
            {"max-buffer-size": "1m"},
            "logger: max-buffer-size option is only supported with 'mode=non-blocking'",
        ),
        (
            "json-file",
            {"mode": "non-blocking", "max-buffer-size": "foo"},
            "error parsing option max-buffer-size: invalid size: 'foo'",
        ),
    ],
)
def test_invalid_options_are_refused_with_dockers_message(
    driver: str, options: dict[str, str], message: str
) -> None:
    with pytest.raises(InvalidArgument) as refusal:
        check_log_config(LogConfig(driver, options))

    assert message in refusal.value.message
