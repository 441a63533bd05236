"""Docker's file formats: `json-file` lines, converted from conmon's records, and `config.v2.json`.

conmon gives the same timestamp to all lines that it gets in one read. A busy log therefore consists
of runs of records with the same prefix, and one `bytes.replace` converts a whole run.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping

import msgspec
from msgspec.structs import replace

from engine.core.timestamps import format_utc
from engine.logs.core.line_reader import BufferedOutput, LineReader, LogLine, parse_record_time
from engine.logs.core.log_renderer import PREFIX_BYTES, TIMESTAMP_BYTES
from skep.api.types.containers import ContainerInspectResponse

# Matches consecutive full-line records with the same prefix, or else any single record.
_RUN = re.compile(rb"(([0-9T:.+-]{35}) (stdout|stderr) F ).*\n(?:\1.*\n|(?!))*+|.*\n")
_UTC_TIMESTAMP = re.compile(rb"[0-9T:.-]{29}\+00:00")
_LINE_PREFIX = b'{"log":"'
_NEWLINE = rb"\n"
# Like Docker, also escape HTML characters. Newlines separate records, so they are not escaped.
_ESCAPES = {
    **{byte: rb"\u%04x" % byte for byte in (*range(0x20), *b"<>&") if byte != ord("\n")},
    ord('"'): rb"\"",
    ord("\r"): rb"\r",
}
_PLAIN_BYTES = bytes(byte for byte in range(0x100) if byte not in _ESCAPES)


class JsonLineEncoder:
    """Incrementally converts a CRI log to JSON lines. A new encoder can resume from `buffered`."""

    def __init__(self, buffered: BufferedOutput) -> None:
        self._incomplete = buffered.incomplete
        self._reader = LineReader(replace(buffered, incomplete=b""))
        self._attrs = b""

    @property
    def buffered(self) -> BufferedOutput:
        """The input that has not been converted yet."""
        return replace(self._reader.buffered, incomplete=self._incomplete)

    @property
    def expansion(self) -> int:
        """The estimated ratio of output size to input size, for the worst case of short lines."""
        return 2 + len(self._attrs) // PREFIX_BYTES

    def set_attributes(self, attributes: Mapping[str, str]) -> None:
        """Set the `attrs` of the following lines."""
        encoded = msgspec.json.encode(attributes, order="sorted")
        self._attrs = b'"attrs":%b,' % encoded if attributes else b""

    def feed(self, block: bytes) -> bytes:
        """Return the JSON lines that this block completes. Malformed records are skipped."""
        data = self._incomplete + block
        end = data.rfind(b"\n") + 1
        self._incomplete = data[end:]
        parts = []
        for match in _RUN.finditer(data, 0, end):
            run, prefix, timestamp, stream = match.group(0, 1, 2, 3)
            if prefix is None or self._reader.has_partial_line(stream):
                record, newline, run = run.partition(b"\n")
                parts.append(self._encode_lines(self._reader.feed(record + newline), _NEWLINE))
            if run:
                closing = _NEWLINE + self._format_line_suffix(stream, timestamp)
                texts = _escape(run[PREFIX_BYTES:-1])
                parts += (
                    _LINE_PREFIX,
                    texts.replace(b"\n" + prefix, closing + _LINE_PREFIX),
                    closing,
                )
        return b"".join(parts)

    def flush(self) -> bytes:
        """Encode any remaining unterminated lines. Call it at the end of the log."""
        return self._encode_lines(self._reader.flush(), b"")

    def _encode_lines(self, lines: Iterable[LogLine], terminator: bytes) -> bytes:
        return b"".join(
            _LINE_PREFIX
            + _escape(line.text)
            + (terminator if line.is_last else b"")
            + self._format_line_suffix(line.stream, line.timestamp)
            for line in lines
        )

    def _format_line_suffix(self, stream: bytes, timestamp: bytes) -> bytes:
        if not _UTC_TIMESTAMP.fullmatch(timestamp):
            timestamp = format_utc(parse_record_time(timestamp)).encode()
        return b'","stream":"%b",%b"time":"%bZ"}\n' % (
            stream,
            self._attrs,
            timestamp[:TIMESTAMP_BYTES],
        )


def _escape(text: bytes) -> bytes:
    """Escape text for a JSON string, except its newlines; invalid UTF-8 becomes U+FFFD."""
    text = text.replace(b"\\", b"\\\\")
    special = text.translate(None, _PLAIN_BYTES)
    while special:
        text = text.replace(special[:1], _ESCAPES[special[0]])
        special = special.translate(None, special[:1])
    if text.isascii():
        return text
    decoded = text.decode(errors="replace")
    return decoded.replace("\u2028", r"\u2028").replace("\u2029", r"\u2029").encode()


def render_config(container: ContainerInspectResponse) -> bytes:
    """Render `config.v2.json`, with the container's names, labels and state.

    Environment variables, the command and health check output are omitted: they may hold secrets.
    """
    config, state = container.Config, container.State
    document = {
        "ID": container.Id,
        "Name": container.Name,
        "Created": container.Created,
        "Image": container.Image,
        "LogPath": container.LogPath,
        "Config": {
            "Hostname": config.Hostname,
            "Image": config.Image,
            "Labels": config.Labels or {},
            "Tty": config.Tty,
            "Env": [],
        },
        "State": {
            "Running": state.Running,
            "Pid": state.Pid,
            "ExitCode": state.ExitCode,
            "StartedAt": state.StartedAt,
            "FinishedAt": state.FinishedAt,
        },
    }
    return msgspec.json.encode(document) + b"\n"
