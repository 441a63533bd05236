"""Parse daemon.json as Docker would, with errors that give the line and column.

Source:  moby, daemon/config: UTF-8, or UTF-16 with a byte order mark; a null value means unset.
"""

from __future__ import annotations

import codecs
import re
from typing import Any

import msgspec

from skep.api.errors import InvalidArgument

_BYTE_ORDER_MARKS = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
_BYTE_OFFSET = re.compile(r" \(byte (\d+)\)$")
# Matches a msgspec validation error. The groups are the reason, the top-level key, a subscript if
# the value is inside a map or list, and the remaining path.
_TYPE_ERROR = re.compile(r"(.*) - at `\$\.([^.\[]+)(\[[^\]]*\])?(.*)`")


def decode(content: bytes) -> dict[str, Any]:
    """Parse the content of daemon.json into a dictionary. An empty file yields {}.

    Errors:  InvalidArgument, with a message such as `line 3, column 5: ...`.
    """
    text = _decode_text(content)
    if not text.strip():
        return {}
    try:
        document = msgspec.json.decode(text, type=dict[str, Any])
    except msgspec.MsgspecError as error:
        raise InvalidArgument(_describe_syntax_error(str(error), text.encode())) from error
    except RecursionError as error:
        raise InvalidArgument("JSON is nested too deeply") from error
    options: dict[str, Any] = _drop_nulls(document)
    return options


def describe_type_error(error: msgspec.ValidationError, options: dict[str, Any]) -> str:
    """Return the message for a value of the wrong type, with its key: `log-opts: max-file: ...`."""
    match = _TYPE_ERROR.fullmatch(str(error))
    if match is None:
        return str(error)
    reason, key, subscript, inner_path = match.groups()
    values = options.get(key)
    if (
        subscript
        and not inner_path
        and isinstance(values, dict)
        and reason.startswith("Expected `str`")
    ):
        name = next(name for name, value in values.items() if not isinstance(value, str))
        return f'{key}: {name}: expected text: write "{msgspec.json.encode(values[name]).decode()}"'
    return f"{key}: {f'{inner_path[1:]}: ' if inner_path else ''}{reason[0].lower()}{reason[1:]}"


def _decode_text(content: bytes) -> str:
    matches = ((mark, name) for mark, name in _BYTE_ORDER_MARKS if content.startswith(mark))
    mark, encoding = next(matches, (b"", "utf-8"))
    try:
        return content.removeprefix(mark).decode(encoding)
    except UnicodeDecodeError as error:
        raise InvalidArgument(f"no {encoding.upper()} text: byte {error.start}") from error


def _describe_syntax_error(message: str, raw: bytes) -> str:
    """Return the decoder's message with line and column instead of a byte offset."""
    offset = _BYTE_OFFSET.search(message)
    if offset is None:
        return message.partition(" - at")[0]
    prefix = raw[: int(offset[1])]
    line, column = prefix.count(b"\n") + 1, len(prefix.rpartition(b"\n")[2].decode(errors="ignore"))
    rest = raw[len(prefix) :].lstrip()
    reason = message[: offset.start()].removeprefix("JSON is malformed: ")
    if rest.startswith((b"//", b"/*", b"#")):
        reason = "JSON has no comments"
    return f"line {line}, column {column + 1}: {reason}"


def _drop_nulls(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _drop_nulls(item) for key, item in value.items() if item is not None}
    return [_drop_nulls(item) for item in value] if isinstance(value, list) else value
