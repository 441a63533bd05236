"""nftables transactions in sandboxes that are closed and reopened."""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Iterator

import pytest

from engine.adapters.overlay.sandbox_nft import SandboxNft
from engine.ports.overlay import NftTransaction
from tests.integration.cluster.lan import run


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
