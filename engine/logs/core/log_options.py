"""Validate and parse `--log-driver` and `--log-opt`.

Source:  Docker's json-file and local drivers: names, defaults and messages.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from msgspec import Struct

from engine.logs.core.log_drivers import REMOTE_DRIVERS
from engine.logs.core.log_source import compile_pattern
from engine.logs.core.log_tag import check_tag
from skep.api.errors import InvalidArgument
from skep.api.go_text import parse_bool, parse_size
from skep.api.types.containers import LogConfig

_MODE_OPTIONS = frozenset({"mode", "max-buffer-size"})
_ROTATION_OPTIONS = frozenset({"max-size", "max-file", "compress"})
_DETAILS_OPTIONS = frozenset({"labels", "labels-regex", "env", "env-regex", "tag"})
# Options of the local cache that `docker logs` reads (dual logging); local drivers ignore them.
_CACHE_OPTIONS = frozenset({"cache-disabled", *(f"cache-{key}" for key in _ROTATION_OPTIONS)})
_OPTIONS: Mapping[str, frozenset[str]] = {
    "json-file": _ROTATION_OPTIONS | _DETAILS_OPTIONS | _MODE_OPTIONS | _CACHE_OPTIONS,
    "local": _ROTATION_OPTIONS | _MODE_OPTIONS | _CACHE_OPTIONS,
    "none": frozenset(),
    **{
        name: driver.options | _MODE_OPTIONS | _CACHE_OPTIONS
        for name, driver in REMOTE_DRIVERS.items()
    },
}
DRIVERS = frozenset(_OPTIONS)
_UNSUPPORTED_DRIVERS = frozenset({"awslogs", "etwlogs", "gcplogs", "splunk"})
_LOCAL_MAX_BYTES = 20 << 20
_LOCAL_MAX_FILES = 5


class Rotation(Struct, frozen=True):
    """Limits of log rotation; `max_files` includes the current file."""

    max_bytes: int
    max_files: int
    compress: bool


class InvalidLogOption(InvalidArgument):
    """The driver does not accept the option's value."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"failed to initialize logging driver: {reason}")


def is_plugin_driver(driver: str) -> bool:
    """Return whether a log driver is not built in, and so must be a plugin."""
    return bool(driver) and driver not in _OPTIONS


def check_log_config(config: LogConfig) -> None:
    """Reject unknown options and invalid values. A plugin checks its options at container start.

    Errors:  InvalidArgument.
    """
    driver, options = config.Type, config.Config or {}
    if not driver or driver in _UNSUPPORTED_DRIVERS:
        raise InvalidArgument(f"logger: no log driver named '{driver}' is registered")
    _check_mode(options)
    for key in options:
        if driver in _OPTIONS and key not in _OPTIONS[driver]:
            raise InvalidArgument(_unknown_option_message(key, driver))
    if driver in REMOTE_DRIVERS:
        REMOTE_DRIVERS[driver].check_options(options)
    is_readable(config)  # validates `cache-disabled`
    parse_rotation(config)
    for key in ("labels-regex", "env-regex"):
        _check_pattern(options.get(key, ""))
    check_tag(options.get("tag", ""))


def parse_rotation(config: LogConfig) -> Rotation | None:
    """Return a log's rotation limits; None if it is unbounded or not stored.

    Errors:  InvalidLogOption.
    """
    options = config.Config or {}
    match config.Type:
        case "json-file":
            return _parse_json_file_rotation(options)
        case "local":
            return _parse_local_rotation(options)
        case driver if _has_cache(driver):
            return _parse_local_rotation(
                {key.removeprefix("cache-"): options[key] for key in _CACHE_OPTIONS & set(options)}
            )
        case _:
            return None


def is_readable(config: LogConfig) -> bool:
    """Return whether `docker logs` works with this log config. Errors: InvalidArgument."""
    if not _has_cache(config.Type):
        return config.Type != "none"
    text = (config.Config or {}).get("cache-disabled", "")
    is_disabled = parse_bool(text or "false")
    if is_disabled is None:
        raise InvalidArgument(f"invalid value for option cache-disabled: {text}")
    return not is_disabled


def _has_cache(driver: str) -> bool:
    return driver in REMOTE_DRIVERS or is_plugin_driver(driver)


def _parse_json_file_rotation(options: Mapping[str, str]) -> Rotation | None:
    text = options.get("max-size", "")
    max_bytes = 0
    if text:
        max_bytes = parse_decimal_size(text)
        if max_bytes <= 0:
            raise InvalidLogOption("max-size must be a positive number")
    max_files = _parse_count(options.get("max-file", "1"))
    if max_files < 1:
        raise InvalidLogOption("max-file cannot be less than 1")
    compress = _parse_bool(options.get("compress", "false"))
    if compress and (max_files < 2 or not max_bytes):
        raise InvalidLogOption(
            "compress cannot be true when max-file is less than 2 or max-size is not set"
        )
    return Rotation(max_bytes, max_files, compress) if max_bytes else None


def _parse_local_rotation(options: Mapping[str, str]) -> Rotation | None:
    max_bytes = _LOCAL_MAX_BYTES
    if text := options.get("max-size", ""):
        try:
            max_bytes = parse_decimal_size(text)
        except InvalidLogOption as error:
            reason = error.message.rpartition("driver: ")[2]
            raise InvalidLogOption(f"invalid value for max-size: {text}: {reason}") from error
    max_files = _parse_count(options.get("max-file", str(_LOCAL_MAX_FILES)))
    try:
        compress = _parse_bool(options.get("compress", "true"))
    except InvalidLogOption as error:
        reason = error.message.rpartition("driver: ")[2]
        raise InvalidLogOption(f"error reading compress log option: {reason}") from error
    if compress and max_files < 2:
        raise InvalidLogOption("compression cannot be enabled when max file count is 1")
    if max_files < 1:
        raise InvalidLogOption("max-file cannot be less than 1")
    return Rotation(max_bytes, max_files, compress) if max_bytes else None


def parse_decimal_size(text: str) -> int:
    """Parse a size such as "10m" into bytes, with k = 1000. Errors: InvalidLogOption."""
    value = parse_size(text, 1000)
    if value is None:
        raise InvalidLogOption(f"invalid size: '{text}'")
    return value


def _check_mode(options: Mapping[str, str]) -> None:
    mode = options.get("mode", "")
    if mode not in {"", "blocking", "non-blocking"}:
        raise InvalidArgument(f"logger: logging mode not supported: {mode}")
    buffer_size = options.get("max-buffer-size")
    if buffer_size is None:
        return
    if mode != "non-blocking":
        raise InvalidArgument(
            "logger: max-buffer-size option is only supported with 'mode=non-blocking'"
        )
    if parse_size(buffer_size) is None:
        raise InvalidArgument(
            f"error parsing option max-buffer-size: invalid size: '{buffer_size}'"
        )


def _check_pattern(pattern: str) -> None:
    try:
        if pattern:  # skip the empty default, to avoid importing RE2
            compile_pattern(pattern)
    except InvalidArgument as error:
        raise InvalidLogOption(error.message) from error


def _unknown_option_message(key: str, driver: str) -> str:
    if driver == "local":
        return f"unknown log opt '{key}' for log driver local"
    if driver == "gelf":
        return f'unknown log opt "{key}" for gelf log driver'
    return f"unknown log opt '{key}' for {driver} log driver"


def _parse_count(text: str) -> int:
    if not re.fullmatch(r"[+-]?\d{1,18}", text, re.ASCII):
        raise InvalidLogOption(f'strconv.Atoi: parsing "{text}": invalid syntax')
    return int(text)


def _parse_bool(text: str) -> bool:
    value = parse_bool(text)
    if value is None:
        raise InvalidLogOption(f'strconv.ParseBool: parsing "{text}": invalid syntax')
    return value
