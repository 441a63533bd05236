"""The leader's reads from the real Vault, over TLS."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from manager.identity.keys import ensure_active_key, rotate_key
from manager.secrets.vault.reader import VaultReader
from manager.state.objects.config import Config
from skep.api.cluster_errors import InvalidSpec
from skep.api.types.configs import ConfigSpec
from skep.process.clock import SystemClock
from skep.vault.errors import (
    VaultDenied,
    VaultNotFound,
    VaultRefused,
    VaultSealed,
    VaultUnreachable,
)
from tests.fakes.clock import FakeClock
from tests.fakes.small_cluster import SmallCluster, small_cluster
from tests.support.postgres_server import run_postgres
from tests.support.vault_server import VaultServer, run_vault
from tests.support.vault_setup import STACK, trust_cluster
from tests.support.waiting import wait_until

POLICY = "\n".join(
    f'path "{path}" {{ capabilities = ["read"] }}'
    for path in (f"secret/data/{STACK}/*", f"kv/{STACK}/*", "database/*")
)


@dataclass
class Leader:
    """A cluster's state, and its reader."""

    cluster: SmallCluster
    clock: FakeClock
    reader: VaultReader

    async def read(self, path: str, stack: str = "shop", *, is_polling: bool = True) -> dict:
        return (await self.reader.read(stack, "", path, is_polling=is_polling)).fields


@pytest.fixture(scope="module")
def vault() -> Iterator[VaultServer]:
    with run_vault(has_tls=True) as vault:
        vault.mount("secret", "kv-v2")
        vault.mount("kv")
        vault.write("secret/data/shop/db", data={"password": "two"})
        vault.write("kv/shop/db", password="one")
        yield vault


@pytest.fixture
async def leader(vault: VaultServer) -> AsyncIterator[Leader]:
    async with small_cluster() as cluster:
        cluster.now_ns = SystemClock().now_ns()
        ca = Config(id="ca", spec=ConfigSpec(Name="vault-ca", Data=vault.ca.read_bytes()))
        await cluster.store.update(lambda tx: tx.configs.create(ca))
        await cluster.set_labels({"skep.vault.address": vault.address, "skep.vault.ca": "vault-ca"})
        key = await ensure_active_key(cluster.store)
        trust_cluster(vault, key.public_pem, sync_policy=POLICY)
        clock = FakeClock()
        reader = VaultReader(cluster.store, clock)
        yield Leader(cluster, clock, reader)
        await reader.close()


def list_tokens(vault: VaultServer) -> set[str]:
    return set(vault.request("LIST", "auth/token/accessors")[1]["data"]["keys"])


async def test_both_versions_of_kv_are_read_with_one_token_until_near_its_end(
    vault: VaultServer, leader: Leader
) -> None:
    before = list_tokens(vault)

    assert await leader.read("secret/data/shop/db") == {"password": "two"}
    leader.clock.advance(47 * 60)
    assert await leader.read("kv/shop/db") == {"password": "one"}
    assert len(list_tokens(vault) - before) == 1
    leader.clock.advance(2 * 60)
    await leader.read("kv/shop/db")
    assert len(list_tokens(vault) - before) == 2


@pytest.mark.parametrize("stack", ["bank", "_", "sho"])
async def test_stack_cannot_read_the_path_of_another(leader: Leader, stack: str) -> None:
    await leader.read("secret/data/shop/db")

    with pytest.raises(VaultDenied, match=f"denies stack {stack} access to secret/data/shop/db"):
        await leader.read("secret/data/shop/db", stack)

    assert await leader.read("secret/data/shop/db")


async def test_stacks_whose_names_differ_in_case_keep_their_own_folders(
    vault: VaultServer, leader: Leader
) -> None:
    vault.write("secret/data/Shop/db", data={"password": "other"})
    await leader.read("secret/data/Shop/db", "Shop")
    await leader.read("secret/data/shop/db")

    with pytest.raises(VaultDenied):
        await leader.read("secret/data/shop/db", "Shop")
    assert await leader.read("secret/data/Shop/db", "Shop") == {"password": "other"}


async def test_path_of_the_kv_command_gets_a_hint(leader: Leader) -> None:
    with pytest.raises(VaultDenied, match="with KV version 2, write secret/data/shop/db"):
        await leader.read("secret/shop/db")


async def test_version_can_be_pinned_in_kv_2_only(vault: VaultServer, leader: Leader) -> None:
    vault.write("secret/data/shop/pinned", data={"a": "first"})
    vault.write("secret/data/shop/pinned", data={"a": "second"})

    assert await leader.read("secret/data/shop/pinned?version=1") == {"a": "first"}
    with pytest.raises(VaultRefused, match="only KV version 2 has versions"):
        await leader.read("kv/shop/db?version=1")


async def test_deleted_version_is_not_found(vault: VaultServer, leader: Leader) -> None:
    vault.write("secret/data/shop/old", data={"a": "b"})
    vault.delete("secret/data/shop/old")

    with pytest.raises(VaultNotFound, match=r"no value at secret/data/shop/old$"):
        await leader.read("secret/data/shop/old")


async def test_denials_cause_few_logins_and_a_revoked_token_is_replaced(
    vault: VaultServer, leader: Leader
) -> None:
    before = list_tokens(vault)
    await leader.read("kv/shop/db")
    (token,) = list_tokens(vault) - before
    with pytest.raises(VaultDenied):
        await leader.read("kv/bank/db")
    assert list_tokens(vault) - before == {token}

    vault.write("auth/token/revoke-accessor", accessor=token)
    leader.clock.advance(1)

    assert await leader.read("kv/shop/db", is_polling=False)


async def test_static_role_is_stable_and_a_lease_is_refused_and_revoked(
    vault: VaultServer, leader: Leader
) -> None:
    with run_postgres() as postgres:
        postgres.add_to_vault(vault, "shop")
        postgres.query("CREATE ROLE app LOGIN")
        (database,) = vault.request("LIST", "database/config")[1]["data"]["keys"]
        vault.write(f"database/config/{database}", allowed_roles="*")
        vault.write(
            "database/static-roles/app", db_name=database, username="app", rotation_period="1h"
        )

        fields = await leader.read("database/static-creds/app")
        with pytest.raises(VaultRefused, match=r"this lease was revoked.*skep\.vault\.mode=leased"):
            await leader.read("database/creds/shop")

        reading = await leader.reader.read("shop", "", "database/static-creds/app", is_polling=True)
        assert 3000 < reading.reread_s <= 3601
        assert ("password" in fields, "ttl" in fields) == (True, False)
        wait_until(lambda: not vault.list_leases("database/creds/shop"), "the revocation", 60)
        assert await leader.read("database/static-creds/app") == fields


async def test_faults_name_their_cause(vault: VaultServer, leader: Leader) -> None:
    vault.seal()
    try:
        with pytest.raises(VaultSealed):
            await leader.read("kv/shop/db")
    finally:
        vault.unseal()
    await rotate_key(leader.cluster.store, activate_now=True, revoke_others=False)
    with pytest.raises(VaultRefused, match="skep identity keys --format pem"):
        await leader.read("kv/shop/db")
    for label, value, error, reason in [
        ("sync-role", "nobody", VaultRefused, 'role "nobody" could not be found'),
        ("auth-path", "oidc", VaultRefused, "check that the JWT method is enabled"),
        ("ca", "", VaultUnreachable, "certificate is not trusted"),
        ("address", "", InvalidSpec, "the cluster has no Vault"),
    ]:
        await leader.cluster.set_labels({f"skep.vault.{label}": value})
        with pytest.raises(error, match=reason):
            await leader.read("kv/shop/db")


async def test_login_and_read_name_the_namespace(leader: Leader) -> None:
    """The real Vault of the tests has no namespaces, so a small server records the header."""
    requests = []

    async def respond(request: web.Request) -> web.Response:
        requests.append((request.path, request.headers.get("X-Vault-Namespace")))
        return web.json_response({"auth": {"client_token": "t"}, "data": {"a": "b"}})

    async with RawTestServer(respond) as server:
        address = f"http://{server.host}:{server.port}"
        await leader.cluster.set_labels(
            {"skep.vault.address": address, "skep.vault.namespace": "admin/shop"}
        )
        await leader.read("kv/db")

    assert requests == [("/v1/auth/jwt/login", "admin/shop"), ("/v1/kv/db", "admin/shop")]
