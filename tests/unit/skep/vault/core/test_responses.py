"""Which responses are Vault's own, and what their errors mean."""

from __future__ import annotations

import pytest

from skep.vault.core.responses import decode_response
from skep.vault.errors import (
    VaultDenied,
    VaultError,
    VaultNotFound,
    VaultRefused,
    VaultSealed,
    VaultUnavailable,
    VaultUnreachable,
)

FOREIGN_BODIES = [
    b"",
    b"404 page not found\n",
    b"<html><body>Access denied</body></html>",
    b"{}",
    b"[]",
    b'{"message": "no Route matched with those values"}',
    b'{"errors": [{"code": 1020, "message": "blocked"}]}',
    b'{"errors": "sealed"}',
]


@pytest.mark.parametrize("status", [200, 202, 400, 401, 403, 404, 407, 413, 429, 500, 503])
def test_response_of_another_server_means_that_vault_was_not_reached(status: int) -> None:
    for body in FOREIGN_BODIES:
        with pytest.raises(VaultUnreachable, match=f"answers with status {status}"):
            decode_response("a/b", status, body)


@pytest.mark.parametrize(
    ("status", "body", "kind"),
    [
        (400, b'{"errors": ["lease not found"]}', VaultRefused),
        (403, b'{"errors": ["permission denied"]}', VaultDenied),
        (404, b'{"errors": []}', VaultNotFound),
        (404, b'{"lease_id": "", "data": {"data": null}, "warnings": null}', VaultNotFound),
        (429, b'{"errors": ["rate limit quota exceeded"]}', VaultUnavailable),
        (503, b'{"errors": ["Vault is sealed"]}', VaultSealed),
        (307, b"", VaultUnavailable),
    ],
)
def test_vaults_own_error_is_classified_by_its_status(status: int, body: bytes, kind: type) -> None:
    with pytest.raises(VaultError) as raised:
        decode_response("a/b", status, body)

    assert type(raised.value) is kind


def test_plain_request_to_a_port_with_tls_gets_a_hint() -> None:
    with pytest.raises(VaultUnreachable, match="needs an address with https://"):
        decode_response("a/b", 400, b"Client sent an HTTP request to an HTTPS server.\n")
