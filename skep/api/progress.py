"""Progress messages (Docker's `jsonmessage`): the JSON lines that pull, push and build stream.

The Docker CLI draws its progress bars from them. Field order is fixed: status, progressDetail,
progress, id.
"""

from __future__ import annotations

import msgspec
from msgspec import UNSET, Struct, UnsetType

_BAR_WIDTH = 50
_UNITS = ("B", "kB", "MB", "GB", "TB", "PB")
_encoder = msgspec.json.Encoder()


class _ProgressDetail(Struct, omit_defaults=True):
    current: int = 0
    total: int = 0


class _StatusMessage(Struct):
    status: str
    progressDetail: _ProgressDetail | UnsetType = UNSET  # noqa: N815  the API's spelling
    progress: str | UnsetType = UNSET
    id: str | UnsetType = UNSET


class _ErrorDetail(Struct, omit_defaults=True):
    code: int = 0
    message: str = ""


class _ErrorMessage(Struct):
    errorDetail: _ErrorDetail  # noqa: N815  the API's spelling
    error: str


def status_line(status: str, item_id: str = "") -> bytes:
    """Return a plain status message; `item_id` is the id that it refers to, if any."""
    return _encode_line(_StatusMessage(status, id=item_id or UNSET))


def layer_status_line(status: str, item_id: str) -> bytes:
    """Return a message with the current status of a layer."""
    return _encode_line(_StatusMessage(status, _ProgressDetail(), id=item_id))


def progress_line(status: str, item_id: str, current: int, total: int) -> bytes:
    """Return a message that updates a layer's bar; sizes in bytes, `total` 0 when unknown."""
    return _encode_line(
        _StatusMessage(status, _ProgressDetail(current, total), render_bar(current, total), item_id)
    )


def stream_line(text: str) -> bytes:
    """Return a message with output that the client prints unchanged."""
    return _encode_line({"stream": text})


def aux_line(value: object) -> bytes:
    """Return an `aux` message: machine-readable data that the Docker CLI does not print."""
    return _encode_line({"progressDetail": {}, "aux": value})


def builder_aux_line(value: object, item_id: str = "") -> bytes:
    """Return a build's `aux` message; `item_id` is the id that names the kind of data."""
    id_field = {"id": item_id} if item_id else {}
    return _encode_line({**id_field, "aux": value})


def error_line(message: str, code: int = 0) -> bytes:
    """Return the message that ends a stream which failed after it started.

    `code` is the exit code of the failed command.
    """
    return _encode_line(_ErrorMessage(_ErrorDetail(code, message), message))


def _encode_line(message: object) -> bytes:
    return _encoder.encode(message) + b"\r\n"


def render_bar(current: int, total: int) -> str:
    """Return `[=====>     ]  1.05MB/4.2MB`, or only the size if the total is unknown."""
    if total <= 0:
        return f"{human_size(current):>8}" if current > 0 else ""
    current = min(current, total)
    filled = _BAR_WIDTH * current // total
    head = ">" if filled < _BAR_WIDTH else ""
    bar = f"{'=' * filled}{head}".ljust(_BAR_WIDTH)
    return f"[{bar}]  {human_size(current):>7}/{human_size(total)}"


def human_size(size: int) -> str:
    """Return a size in decimal units with four significant digits: `1.234MB`."""
    scaled = float(size)
    unit = 0
    while scaled >= 1000 and unit < len(_UNITS) - 1:
        scaled /= 1000
        unit += 1
    return f"{scaled:.4g}{_UNITS[unit]}"
