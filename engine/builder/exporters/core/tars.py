"""Concatenate tar streams."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterable
from contextlib import aclosing

_END_OF_ARCHIVE = bytes(1024)


async def concatenate_tars(
    tars: Iterable[AsyncGenerator[bytes, None]],
) -> AsyncGenerator[bytes, None]:
    """Yield one tar with the members of all `tars`. Each must end with two zero blocks."""
    for tar in tars:
        tail = b""
        async with aclosing(tar) as chunks:
            async for chunk in chunks:
                tail += chunk
                if len(tail) > len(_END_OF_ARCHIVE):
                    yield tail[: -len(_END_OF_ARCHIVE)]
                    tail = tail[-len(_END_OF_ARCHIVE) :]
        assert tail == _END_OF_ARCHIVE, "the tar has no end-of-archive marker"
    yield _END_OF_ARCHIVE
