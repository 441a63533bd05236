"""The swarm's labels for Vault."""

from __future__ import annotations

import pytest

from skep.api.cluster_errors import InvalidSpec
from skep.vault.core.settings import VaultSettings, parse_settings


def test_no_address_means_no_vault() -> None:
    assert parse_settings({"skep.vault.address": "", "skep.vault.role": "web"}) is None


def test_values_are_normalized() -> None:
    labels = {
        "skep.vault.address": '"https://[fd00::1]:8200/"',
        "skep.vault.namespace": "admin/shop/",
        "skep.vault.auth-path": "/auth/jwt-skep/",
    }

    assert parse_settings(labels) == VaultSettings(
        address="https://[fd00::1]:8200", namespace="admin/shop", auth_path="jwt-skep"
    )


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("address", "vault:8200"),
        ("address", "https://root:hunter2@vault"),
        ("address", "https://vault:8200/v1"),
        ("address", "https://vault?hunter2"),
        ("auth-path", "../sys"),
        ("namespace", "a\r\nX-Vault-Token: hunter2"),
        ("ca", "-----BEGIN hunter2"),
        ("sync-role", "a b"),
    ],
)
def test_invalid_value_is_refused_without_quoting_it(name: str, value: str) -> None:
    with pytest.raises(InvalidSpec, match=f"label skep.vault.{name}: write") as raised:
        parse_settings({"skep.vault.address": "https://vault", f"skep.vault.{name}": value})

    assert "hunter2" not in raised.value.message
