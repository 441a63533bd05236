"""nftables transactions in sandboxes that are closed and reopened."""

from __future__ import annotations

import asyncio
import ctypes
import secrets
from collections.abc import Iterator

import pytest

from engine.overlay.adapters.sandbox_nft import SandboxNft
from engine.overlay.ports.overlay import NftTransaction
from tests.integration.cluster.lan import run


class _MallocInfo(ctypes.Structure):
    """glibc's `struct mallinfo2`."""

    _fields_ = (("counters", ctypes.c_size_t * 10),)


def get_allocated_bytes() -> int:
    mallinfo2 = ctypes.CDLL(None).mallinfo2
    mallinfo2.restype = _MallocInfo
    _, _, _, _, mapped_bytes, _, _, heap_bytes, _, _ = mallinfo2().counters
    return mapped_bytes + heap_bytes


@pytest.fixture
def name() -> Iterator[str]:
    """Yield the name of a network namespace."""
    name = f"nft-{secrets.token_hex(3)}"
    run("ip", "netns", "add", name)
    yield name
    run("ip", "netns", "del", name)


@pytest.mark.parametrize("together", [False, True])
async def test_sandbox_closed_during_a_transaction_is_not_reused(name: str, together: bool) -> None:
    """A cached handle keeps the old namespace alive, but a restarted container has the same id."""
    nft = SandboxNft()
    path = f"/run/netns/{name}"
    transaction = NftTransaction("box", path, "add table inet before")
    work = nft.run_all([transaction]) if together else nft.run("box", path, transaction.script)
    change = asyncio.ensure_future(work)
    await asyncio.sleep(0)

    nft.close("box")
    await change
    run("ip", "netns", "del", name)
    run("ip", "netns", "add", name)
    await nft.run("box", path, "add table inet after")

    tables = run("nsenter", f"--net={path}", "nft", "list", "tables")
    nft.close_all()
    assert tables == "table inet after\n"


async def test_open_context_keeps_no_cache_of_tables(name: str) -> None:
    """The cache of libnftables would take 10 MB for these tables."""
    nft, path = SandboxNft(), f"/run/netns/{name}"
    before_bytes = get_allocated_bytes()

    await nft.run("box", path, "\n".join(f"add table inet t{number}" for number in range(20)))
    await nft.run("box", path, "add chain inet t0 input")

    kept_bytes = get_allocated_bytes() - before_bytes
    nft.close_all()
    assert kept_bytes < 2 << 20
