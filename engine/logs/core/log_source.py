"""The container metadata that log drivers and `logs --details` attach to each line."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from hashlib import sha256
from urllib.parse import quote_plus

from msgspec import Struct

from engine.logs.core.line_reader import LogLine
from skep.api.errors import InvalidArgument
from skep.api.name_patterns import compile_re2

MAX_PATTERN_LENGTH = 4096


class LogSource(Struct, frozen=True, kw_only=True):
    """The metadata of the container that wrote a line.

    `tag` is the expanded `tag` option; `extra` holds the labels and variables that the log options
    select. `host` is the node's hostname, and `pid` is the daemon's process id.
    """

    container_id: str
    name: str
    image_id: str = ""
    image_name: str = ""
    command: str = ""
    created: str = ""
    tag: str = ""
    extra: Mapping[str, str]
    host: str = ""
    pid: int = 0


def line_id(source: LogSource, line: LogLine) -> str:
    """Return the ID shared by all parts of a split line; it is stable across retries."""
    return sha256(source.container_id.encode() + line.stream + line.timestamp).hexdigest()


def format_log_details(
    options: Mapping[str, str],
    labels: Mapping[str, str],
    variables: Sequence[str],
    tag: str = "",
) -> bytes:
    """Return the sorted, percent-encoded attributes as `key=value,key=value`, followed by a space.

    `options` are the log options labels, labels-regex, env and env-regex. `variables` is the
    container's environment, as NAME=value. `tag` is the expanded `tag` option.
    Errors:  InvalidArgument for an invalid regular expression.
    Source:  Docker's json-file driver, `--log-opt labels=…`, `env=…`.
    """
    attributes = extra_attributes(options, labels, variables)
    if tag:
        attributes["tag"] = tag
    pairs = (f"{quote_plus(key)}={quote_plus(value)}" for key, value in sorted(attributes.items()))
    return ",".join(pairs).encode() + b" "


def extra_attributes(
    options: Mapping[str, str], labels: Mapping[str, str], variables: Sequence[str]
) -> dict[str, str]:
    """Return the labels and variables that the options select. Errors: InvalidArgument."""
    environment = dict(
        variable.split("=", 1) for variable in reversed(variables) if "=" in variable
    )
    return {
        **_select(labels, options.get("labels", ""), options.get("labels-regex", "")),
        **_select(environment, options.get("env", ""), options.get("env-regex", "")),
    }


def _select(values: Mapping[str, str], names: str, expression: str) -> dict[str, str]:
    selected_names = set(names.split(","))
    search = compile_pattern(expression) if expression else None
    return {
        key: value
        for key, value in values.items()
        if key in selected_names or (search and search(key))
    }


def compile_pattern(expression: str) -> Callable[[str], object]:
    """Compile a pattern in Go's syntax (RE2, linear time), and return its search function.

    Fall back to Python's `re`, because earlier releases accepted its syntax, such as lookaheads.
    Errors:  InvalidArgument.
    """
    if len(expression) > MAX_PATTERN_LENGTH:
        raise InvalidArgument(f"error parsing regexp: the limit is {MAX_PATTERN_LENGTH} characters")
    if compiled := compile_re2(expression):
        search: Callable[[str], object] = compiled.search
        return search
    try:
        return re.compile(expression).search
    except (re.error, RecursionError, OverflowError) as error:
        raise InvalidArgument(f"error parsing regexp: {error}: `{expression}`") from error
