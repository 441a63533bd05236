"""Log a user in: sign a request, and store the certificate's digest as a credential."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from msgspec.structs import replace

from manager.access.logins.authority import create_authority, sign_certificate
from manager.access.logins.core.credentials import (
    Login,
    add_credential,
    compute_expiry,
    get_now_s,
    redeem_token,
    validate_lifetime,
)
from manager.access.propagation import AccessEnv, wait_for_nodes
from manager.state.core.transaction import Transaction
from manager.state.objects.access import ACCESS_SETTINGS_ID
from manager.state.queries.scopes import get_access_policy
from skep.api.access.credentials import compute_credential_id
from skep.api.errors import Conflict
from skep.api.types.access import CredentialKind
from skep.api.types.logins import CertificateRequest, LoginResponse, TokenLoginRequest
from skep.pki.certificates import to_der, to_pem, verify_csr


async def log_in_with_token(env: AccessEnv, request: TokenLoginRequest) -> LoginResponse:
    """Return a certificate for the user of a token. Errors: as `issue_certificate`."""
    token_id = compute_credential_id(request.Token.encode())
    return await issue_certificate(env, request, partial(redeem_token, token_id=token_id))


async def issue_certificate(
    env: AccessEnv, request: CertificateRequest, authenticate: Callable[[Transaction], Login]
) -> LoginResponse:
    """Return a certificate for the user that `authenticate` returns, once all nodes accept it.

    `authenticate` runs in the same transaction, so a failed login uses nothing up.
    Errors:  those of `authenticate`; InvalidArgument; Conflict without a policy, or at a limit.
    """
    kind = CredentialKind.CERTIFICATE
    validate_lifetime(kind, request.TTL)
    key = verify_csr(request.CSR.encode())

    def change(tx: Transaction) -> LoginResponse:
        check_has_policy(tx)
        login, now_s = authenticate(tx), get_now_s(tx)
        name, expires_s = login.user.Name, compute_expiry(kind, request.TTL, login, now_s)
        certificate = sign_certificate(_get_authority_key(tx), key, name, now_s, expires_s)
        add_credential(tx, compute_credential_id(to_der(certificate)), kind, login, expires_s)
        return LoginResponse(Certificate=to_pem(certificate).decode(), User=name, Expires=expires_s)

    response = await env.store.update(change)
    return replace(response, Warnings=await wait_for_nodes(env))


def check_has_policy(tx: Transaction) -> None:
    """Refuse a login to a cluster without an access policy. Errors: Conflict."""
    if get_access_policy(tx) is None:
        raise Conflict(
            "this cluster has no access policy, so it accepts no logins: an administrator can set "
            "one with `skep access apply`"
        )


def _get_authority_key(tx: Transaction) -> str:
    """Return the key of the users' CA, which the first login creates."""
    settings = tx.access_settings.require(ACCESS_SETTINGS_ID)
    if not settings.authority_key:
        certificate, key = create_authority(get_now_s(tx))
        settings = replace(settings, authority_certificate=certificate, authority_key=key)
        tx.access_settings.update(settings)
    return settings.authority_key
