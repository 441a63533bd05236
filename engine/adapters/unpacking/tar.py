"""Parse tar headers: ustar, GNU and PAX, with long names, sparse files and xattrs.

The input is untrusted: all numbers are range-checked, and extension headers have a size limit.
Names are kept as bytes, as in file systems.
Source:  POSIX.1-2008 pax, GNU tar manual "Basic Tar Format" and "Sparse Formats".
"""

from __future__ import annotations

import struct

# Importing `typing` and `dataclasses` would add 15 ms to the worker's startup.
TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator
    from typing import Protocol
else:
    Protocol = object

BLOCK = 512
MAX_EXTENSION_BYTES = 1 << 20
MAX_SPARSE_REGIONS = 100_000

REGULAR, HARD_LINK, SYMLINK, CHAR, BLOCK_DEVICE, DIRECTORY, FIFO = b"0", b"1", b"2", b"3", b"4", b"5", b"6"  # fmt: skip  # noqa: E501 one row of the standard's table
_SPARSE, _LONG_NAME, _LONG_LINK = b"S", b"L", b"K"
_PAX, _PAX_OLD, _PAX_GLOBAL, _VOLUME_LABEL = b"x", b"X", b"g", b"V"
_HEADER_ONLY_KINDS = frozenset((HARD_LINK, SYMLINK, CHAR, BLOCK_DEVICE, DIRECTORY, FIFO))

_HEADER = struct.Struct("100s8s8s8s12s12s8s1s100s6s2s32s32s8s8s155s12x")
_ZERO_BLOCK = bytes(BLOCK)
_PAX_XATTR_PREFIX = b"SCHILY.xattr."
_MAX_SECONDS = 1 << 40
_MAX_ID = (1 << 32) - 2


class TarError(ValueError):
    """The tar is malformed, or contains a forbidden entry."""


class TarSource(Protocol):
    """The uncompressed bytes of a tar, read once from front to back."""

    def read(self, count: int) -> bytes:
        """Return exactly `count` bytes. Errors: TarError at a premature end."""

    def read_some(self, count: int) -> bytes:
        """Return `count` bytes, or fewer at the end."""

    def skip(self, count: int) -> None:
        """Skip `count` bytes. Errors: TarError at a premature end."""

    def tell(self) -> int:
        """Return the position in the tar."""


class TarEntry:
    """A tar member. `size` is the length of its data in the tar, and `real_size` its file size.

    `regions` (offset, length) are the positions of a sparse file's data; None if not sparse.
    """

    __slots__ = (
        "device", "gid", "kind", "link", "mode", "mtime_ns", "name", "real_size", "regions",
        "size", "uid", "xattrs",
    )  # fmt: skip

    def __init__(
        self,
        *,
        name: bytes,
        kind: bytes,
        mode: int,
        uid: int,
        gid: int,
        size: int,
        mtime_ns: int,
        link: bytes,
        device: tuple[int, int],
    ) -> None:
        self.name = name
        self.kind = kind
        self.mode = mode
        self.uid = uid
        self.gid = gid
        self.size = size
        self.mtime_ns = mtime_ns
        self.link = link
        self.device = device
        self.xattrs: dict[bytes, bytes] = {}
        self.regions: list[tuple[int, int]] | None = None
        self.real_size = 0


def entries(source: TarSource) -> Iterator[TarEntry]:
    """Yield the members in order. The caller may read each member's data from `source`.

    Errors:  TarError.
    """
    extensions: dict[bytes, bytes] = {}
    while True:
        header = source.read_some(BLOCK)
        if not header or header == _ZERO_BLOCK:
            return
        if len(header) < BLOCK:
            raise TarError("unexpected end of the tar")
        entry = _parse_header(header)
        if entry.kind in {_LONG_NAME, _LONG_LINK, _PAX, _PAX_OLD, _PAX_GLOBAL}:
            _add_extension(extensions, entry.kind, _read_extension(source, entry.size))
            continue
        if entry.kind == _VOLUME_LABEL:
            extensions = {}
            source.skip(_round_up_to_block(entry.size))
            continue
        _complete_entry(entry, extensions, header, source)
        extensions = {}
        end = source.tell() + entry.size  # any sparse map has already been consumed
        padding = _round_up_to_block(entry.size) - entry.size
        yield entry
        source.skip(end - source.tell())
        source.read_some(padding)  # the Docker CLI omits the padding after the last file


def _parse_header(header: bytes) -> TarEntry:
    (name, mode, uid, gid, size, mtime, checksum, kind, link, magic, _version, _user, _group,
     major, minor, prefix) = _HEADER.unpack(header)  # fmt: skip
    # The checksum is computed as if its own field contained eight spaces.
    total = sum(header) - sum(checksum) + 8 * 0x20
    if _parse_number(checksum) != total:
        raise TarError("invalid tar header")
    name = name.partition(b"\0")[0]
    if magic == b"ustar\0" and prefix[0]:
        name = prefix.partition(b"\0")[0] + b"/" + name
    if kind in {b"\0", b"7"}:  # a pre-POSIX regular file, or a contiguous file
        kind = REGULAR
    is_device = kind in {CHAR, BLOCK_DEVICE}
    return TarEntry(
        name=name,
        kind=kind,
        mode=_parse_number(mode) & 0o7777,
        uid=_parse_number(uid),
        gid=_parse_number(gid),
        size=0 if kind in _HEADER_ONLY_KINDS else _parse_number(size),
        mtime_ns=_parse_number(mtime) * 1_000_000_000,
        link=link.partition(b"\0")[0],
        device=(_parse_number(major), _parse_number(minor)) if is_device else (0, 0),
    )


def _parse_number(field: bytes) -> int:
    """Parse a numeric field: octal, or GNU base-256 if the high bit is set."""
    if field and field[0] & 0x80:
        if field[0] & 0x40:
            return int.from_bytes(field, "big", signed=True)
        return int.from_bytes(bytes((field[0] & 0x7F,)) + field[1:], "big")
    digits = field.strip(b" \0")
    if not digits:
        return 0
    if not digits.isdigit():
        digits = digits.partition(b"\0")[0].strip(b" ")
    if not digits or digits.strip(b"01234567"):
        raise TarError(f"invalid tar header: {digits[:24]!r} is not a number")
    return int(digits, 8)


def _round_up_to_block(size: int) -> int:
    return (size + BLOCK - 1) // BLOCK * BLOCK


def _read_extension(source: TarSource, size: int) -> bytes:
    if not 0 <= size <= MAX_EXTENSION_BYTES:
        raise TarError(f"tar extension header of {size} bytes: at most {MAX_EXTENSION_BYTES}")
    return source.read(_round_up_to_block(size))[:size]


def _add_extension(extensions: dict[bytes, bytes], kind: bytes, payload: bytes) -> None:
    if kind == _LONG_NAME:
        extensions[b"path"] = payload.partition(b"\0")[0]
    elif kind == _LONG_LINK:
        extensions[b"linkpath"] = payload.partition(b"\0")[0]
    elif kind != _PAX_GLOBAL:
        extensions.update(_parse_pax_records(payload))


def _parse_pax_records(payload: bytes) -> dict[bytes, bytes]:
    """Parse PAX records; the repeated records of sparse format 0.0 are converted to a 0.1 map."""
    records: dict[bytes, bytes] = {}
    regions: list[bytes] = []
    position = 0
    while position < len(payload):
        space = payload.find(b" ", position, position + 10)
        digits = payload[position:space] if space > 0 else b""
        length = int(digits) if digits.isdigit() else 0
        end = position + length
        key, equals, value = payload[space + 1 : end - 1].partition(b"=")
        if length < 5 or end > len(payload) or payload[end - 1 : end] != b"\n" or not equals:
            raise TarError("invalid PAX record in the tar")
        if key in {b"GNU.sparse.offset", b"GNU.sparse.numbytes"}:
            regions.append(value)
        else:
            records[key] = value
        position = end
    if regions:
        records[b"GNU.sparse.map"] = b",".join(regions)
    return records


def _complete_entry(
    entry: TarEntry, extensions: dict[bytes, bytes], header: bytes, source: TarSource
) -> None:
    """Apply extensions, read a sparse map, and check every range."""
    if extensions:
        _apply_extensions(entry, extensions)
    entry.real_size = entry.size
    if entry.kind == _SPARSE:
        entry.kind = REGULAR
        _read_gnu_sparse(entry, header, source)
    elif extensions and entry.kind == REGULAR and _is_sparse(extensions):
        _read_pax_sparse(entry, extensions, source)
    if entry.kind == REGULAR and entry.name.endswith(b"/"):
        entry.kind = DIRECTORY  # the oldest tars mark directories by a slash at the end of the name
    if entry.size < 0 or entry.real_size < 0:
        raise TarError(f"negative size of {format_name(entry.name)}")
    if not (0 <= entry.uid <= _MAX_ID and 0 <= entry.gid <= _MAX_ID):
        raise TarError(f"owner of {format_name(entry.name)} is out of range")
    limit_ns = _MAX_SECONDS * 1_000_000_000
    entry.mtime_ns = max(-limit_ns, min(entry.mtime_ns, limit_ns))
    if b"\0" in entry.name or b"\0" in entry.link:
        raise TarError("a name in the tar contains a NUL character")
    if entry.regions is not None:
        _check_regions(entry)


def _apply_extensions(entry: TarEntry, extensions: dict[bytes, bytes]) -> None:
    """Override header fields with the non-empty PAX records and GNU long names."""
    for key, value in extensions.items():
        if key.startswith(_PAX_XATTR_PREFIX):
            entry.xattrs[key[len(_PAX_XATTR_PREFIX) :]] = value
    overrides = {key: value for key, value in extensions.items() if value}
    entry.link = overrides.get(b"linkpath", entry.link)
    if b"size" in overrides and entry.kind not in _HEADER_ONLY_KINDS:
        entry.size = _parse_decimal(overrides[b"size"])
    if b"uid" in overrides:
        entry.uid = _parse_decimal(overrides[b"uid"])
    if b"gid" in overrides:
        entry.gid = _parse_decimal(overrides[b"gid"])
    if b"mtime" in overrides:
        entry.mtime_ns = _parse_time(overrides[b"mtime"])
    name = overrides.get(b"GNU.sparse.name") or overrides.get(b"path")
    if name is not None:
        entry.name = name


def _parse_decimal(text: bytes) -> int:
    if len(text) > 20 or not text.removeprefix(b"-").isdigit():
        raise TarError(f"invalid PAX record in the tar: {text[:24]!r} is not a number")
    return int(text)


def _parse_time(text: bytes) -> int:
    seconds_text, _, fraction = text.partition(b".")
    if fraction and not fraction.isdigit():
        raise TarError(f"invalid PAX record in the tar: {text[:24]!r} is not a time")
    fraction_ns = int(fraction[:9].ljust(9, b"0") or b"0")
    seconds = _parse_decimal(seconds_text)
    return seconds * 1_000_000_000 + (
        -fraction_ns if seconds_text.startswith(b"-") else fraction_ns
    )


def _is_sparse(extensions: dict[bytes, bytes]) -> bool:
    return b"GNU.sparse.map" in extensions or b"GNU.sparse.major" in extensions


def _read_gnu_sparse(entry: TarEntry, header: bytes, source: TarSource) -> None:
    """Read an old GNU sparse map (type S): 4 regions in the header, 21 per extension block."""
    regions: list[tuple[int, int]] = []
    entry.real_size = _parse_number(header[483:495])
    is_extended = _parse_regions(regions, header[386:482]) and header[482] != 0
    while is_extended:
        block = source.read(BLOCK)
        is_extended = _parse_regions(regions, block[:504]) and block[504] != 0
        if len(regions) > MAX_SPARSE_REGIONS:
            raise TarError("sparse file with too many regions")
    entry.regions = regions


def _parse_regions(regions: list[tuple[int, int]], table: bytes) -> bool:
    for position in range(0, len(table), 24):
        if not table[position]:
            return False
        regions.append(
            (
                _parse_number(table[position : position + 12]),
                _parse_number(table[position + 12 : position + 24]),
            )
        )
    return True


def _read_pax_sparse(entry: TarEntry, extensions: dict[bytes, bytes], source: TarSource) -> None:
    """Read a PAX sparse map.

    Formats 0.0 and 0.1 store it in the PAX records, and format 1.0 at the start of the file data.
    """
    real_size = extensions.get(b"GNU.sparse.realsize") or extensions.get(b"GNU.sparse.size")
    if real_size is None:
        raise TarError("sparse file without a size")
    entry.real_size = _parse_decimal(real_size)
    if b"GNU.sparse.major" in extensions and extensions[b"GNU.sparse.major"] != b"0":
        start = source.tell()
        numbers = _read_sparse_map(source)
        entry.size -= source.tell() - start
    else:
        sparse_map = extensions.get(b"GNU.sparse.map", b"")
        numbers = (
            [_parse_decimal(number) for number in sparse_map.split(b",")] if sparse_map else []
        )
    if len(numbers) % 2 or len(numbers) > 2 * MAX_SPARSE_REGIONS:
        raise TarError("invalid map of a sparse file")
    entry.regions = list(zip(numbers[::2], numbers[1::2], strict=True))


def _read_sparse_map(source: TarSource) -> list[int]:
    """Read a format 1.0 map: decimal lines with the count, then each offset and length."""
    data = b""
    expected_lines = 1
    while (lines := data.count(b"\n")) < expected_lines:
        data += source.read(BLOCK)
        if len(data) > MAX_EXTENSION_BYTES:
            raise TarError("sparse file with too many regions")
        if lines == 0 and b"\n" in data:
            count = _parse_decimal(data.partition(b"\n")[0])
            if not 0 <= count <= MAX_SPARSE_REGIONS:
                raise TarError("sparse file with too many regions")
            expected_lines = 1 + 2 * count
    return [_parse_decimal(line) for line in data.split(b"\n")[1:expected_lines]]


def _check_regions(entry: TarEntry) -> None:
    position = total = 0
    for offset, length in entry.regions or ():
        if offset < position or length < 0:
            raise TarError("regions of a sparse file overlap")
        position = offset + length
        total += length
    if position > entry.real_size or total != entry.size:
        raise TarError("regions of a sparse file do not fit its size")


def format_name(name: bytes) -> str:
    """Return the name of an entry for an error message."""
    return name[:200].decode(errors="replace")
