"""The ways in which a file gets damaged."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from random import Random


def _set_high_bits(content: bytes) -> bytes:
    """Make the letters of the second half invalid in UTF-8, and keep the punctuation."""
    half = len(content) // 2
    return content[:half] + bytes(
        b | 0x80 if b >= ord("A") and b not in b"[]{}" else b for b in content[half:]
    )


def _edit(change: Callable[[bytes], bytes]) -> Callable[[Path], object]:
    return lambda path: path.write_bytes(change(path.read_bytes()))


DAMAGES: dict[str, Callable[[Path], object]] = {
    "missing": Path.unlink,
    "empty": _edit(lambda _: b""),
    "truncated": _edit(lambda content: content[: len(content) // 2]),
    "zeros": _edit(lambda content: bytes(len(content))),
    "garbage": _edit(lambda content: Random(1).randbytes(len(content))),
    "flipped bits": _edit(_set_high_bits),
}


def read_tree(root: Path) -> dict[str, bytes]:
    """Return the content of all files, except SQLite's shared memory, which holds no data."""
    paths = (path for path in root.rglob("*") if path.is_file() and not path.name.endswith("-shm"))
    return {str(path.relative_to(root)): path.read_bytes() for path in paths}
