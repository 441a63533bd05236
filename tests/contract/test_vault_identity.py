"""The real Vault tells the cluster whether it trusts a signing key."""

from __future__ import annotations

from manager.identity.keys import ensure_active_key, generate_key
from manager.identity.vault import check_key
from tests.fakes.small_cluster import small_cluster
from tests.support.vault_server import run_vault
from tests.support.vault_setup import trust_cluster


async def test_new_key_passes_the_check_only_once_vault_has_it() -> None:
    with run_vault() as vault:
        async with small_cluster() as cluster:
            active, new = await ensure_active_key(cluster.store), await generate_key()
            assert await check_key(cluster.store, new) == ""
            await cluster.set_labels({"skep.vault.address": vault.address})
            trust_cluster(vault, active.public_pem)
            vault.delete("auth/jwt/role/skep-sync")

            assert "does not trust it" in await check_key(cluster.store, new)
            trust_cluster(vault, active.public_pem + new.public_pem)
            assert await check_key(cluster.store, new) == ""
            assert len(vault.request("LIST", "auth/token/accessors")[1]["data"]["keys"]) == 1
            vault.seal()
            assert "sealed" in await check_key(cluster.store, new)
