"""Tars made of tars."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterable
from contextlib import aclosing

_END = bytes(1024)


async def joined(tars: Iterable[AsyncGenerator[bytes, None]]) -> AsyncGenerator[bytes, None]:
    """Yield one tar with the members of all; each of them ends with two blocks of zeros."""
    for tar in tars:
        kept = b""
        async with aclosing(tar) as chunks:
            async for chunk in chunks:
                kept += chunk
                if len(kept) > len(_END):
                    yield kept[: -len(_END)]
                    kept = kept[-len(_END) :]
        assert kept == _END, "a tar without an end"
    yield _END
