"""The Vault client against the real Vault and PostgreSQL."""

from __future__ import annotations

import time

import pytest

from skep.vault.client import VaultClient
from skep.vault.core.expiry import find_lifetime_s
from skep.vault.errors import (
    VaultDenied,
    VaultNotFound,
    VaultRefused,
    VaultSealed,
    VaultUnavailable,
)
from tests.support.postgres_server import run_postgres
from tests.support.vault_server import run_vault


@pytest.fixture(scope="module")
def server():
    with run_vault(has_tls=True) as server:
        server.mount("secret", "kv-v2")
        server.write("secret/data/web%20db%3F", data={"password": "hunter2"})
        yield server


@pytest.fixture
async def client(server):
    async with VaultClient(server.address, server.ca.read_bytes()) as client:
        yield client


async def test_read_returns_the_data_of_a_path_with_special_characters(server, client):
    response = await client.read(server.root_token, "secret/data/web db?")

    assert response.data["data"] == {"password": "hunter2"}
    assert "hunter2" not in repr(response)


async def test_missing_value_and_missing_right_are_different_errors(server, client):
    token = server.create_token('path "secret/data/a" { capabilities = ["read"] }')

    with pytest.raises(VaultNotFound, match=r"^Vault has no value at secret/data/a$"):
        await client.read(token, "secret/data/a")
    with pytest.raises(VaultDenied, match=r"secret/data/b: permission denied$"):
        await client.read(token, "secret/data/b")


async def test_unknown_ca_is_named_as_the_reason(server):
    async with VaultClient(server.address) as client:
        with pytest.raises(VaultUnavailable, match="its certificate is not trusted"):
            await client.read(server.root_token, "secret/data/a")


async def test_transit_decrypts_its_ciphertext(server, client):
    server.mount("transit")
    server.write("transit/keys/k")

    ciphertext = await client.encrypt(server.root_token, "transit", "k", b"\0key")

    assert await client.decrypt(server.root_token, "transit", "k", ciphertext) == b"\0key"


async def test_lifetime_is_found_in_the_responses_of_engines_without_leases(server, client):
    server.mount("ssh")
    server.write("ssh/config/ca", key_type="ed25519")
    server.write(
        "ssh/roles/u",
        key_type="ca",
        allow_user_certificates=True,
        allow_empty_principals=True,
        ttl="1h",
    )
    server.mount("pki")
    server.write("pki/root/generate/internal", common_name="ca", key_type="ec", ttl="9h")
    server.write("pki/roles/u", allow_any_name=True, key_type="ec", ttl="1h")
    server.mount("kv")
    token = server.root_token

    ssh = await client.write(token, "ssh/issue/u", {"key_type": "ed25519"})
    pki = await client.write(token, "pki/issue/u", {"common_name": "web"})
    server.write("kv/a", ttl="5", expiration=5)
    stored = await client.read(token, "kv/a")

    assert find_lifetime_s(stored, [], time.time()) is None
    for response, values in ((ssh, []), (pki, []), (stored, [pki.data["certificate"].encode()])):
        assert 3000 < find_lifetime_s(response, values, time.time()) <= 3601


async def test_lease_is_renewed_and_revoked(server, client):
    with run_postgres() as postgres:
        postgres.add_to_vault(server, "web", default_ttl="1h", max_ttl="2h")
        token = server.create_token('path "*" { capabilities = ["read", "update"] }', ttl="3h")
        lease = await client.read(token, "database/creds/web")
        assert postgres.list_vault_users() == [lease.data["username"]]

        assert (await client.renew_lease(token, lease.lease_id)).ttl_s == 3600
        assert (await client.renew_self(token)).ttl_s == 3 * 3600
        await client.revoke_lease(server.root_token, lease.lease_id)
        assert postgres.list_vault_users() == []
        with pytest.raises(VaultRefused):
            await client.renew_lease(token, lease.lease_id)
        await client.revoke_self(token)
        with pytest.raises(VaultDenied):
            await client.renew_self(token)


async def test_client_works_again_after_vault_was_sealed_and_stopped(server, client):
    server.seal()
    with pytest.raises(VaultSealed, match="Vault is sealed"):
        await client.read(server.root_token, "secret/config")
    server.stop()
    with pytest.raises(VaultUnavailable, match=f"cannot reach Vault at {server.ip}"):
        await client.read(server.root_token, "secret/config")

    server.start()

    assert (await client.read(server.root_token, "secret/config")).data["max_versions"] == 0
