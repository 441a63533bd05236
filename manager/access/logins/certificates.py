"""Log a user in: sign a CSR, and store the certificate's digest as a credential.

User certificates are signed by a separate CA, which the cluster port (2377) does not trust.
A certificate holds only a name; rights come from the stored credential, looked up by its digest.
A client that cannot use a certificate, such as a browser, gets a *session*: a short-lived token.
"""

from __future__ import annotations

from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID
from msgspec.structs import replace

from manager.access.feed import AccessEnv, wait_for_nodes
from manager.access.logins.core.credentials import (
    Login,
    add_credential,
    compute_expiry,
    get_now_s,
    redeem_token,
    validate_lifetime,
)
from manager.access.logins.operations import generate_token
from manager.state.core.transaction import Transaction
from manager.state.objects.access import ACCESS_SETTINGS_ID
from manager.state.queries.scopes import get_access_policy
from skep.api.access.credentials import AUTHORITY_NAME, TOKEN_PREFIX, compute_credential_id
from skep.api.errors import Conflict
from skep.api.types.auth.access import CredentialKind
from skep.api.types.auth.logins import (
    CertificateRequest,
    LoginResponse,
    SessionRequest,
    TokenLoginRequest,
    TokenResponse,
)
from skep.pki.certificates import build_key_usage, create_builder, to_der, to_pem, verify_csr
from skep.pki.keys import key_from_pem, key_to_pem, new_key

_BACKDATE: Final = timedelta(hours=1)  # for nodes whose clocks are behind the leader's
_AUTHORITY_VALIDITY: Final = timedelta(days=20 * 365)
_MAX_NAME_BYTES: Final = 64  # RFC 5280's limit for a common name


def create_authority(now_s: int) -> tuple[str, str]:
    """Return the certificate and the key of a new CA, in PEM."""
    key, name, now = new_key(), _to_name(AUTHORITY_NAME), datetime.fromtimestamp(now_s, UTC)
    certificate = (
        create_builder(name, key.public_key(), now - _BACKDATE, now + _AUTHORITY_VALIDITY)
        .issuer_name(name)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(build_key_usage(can_sign_certificates=True), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .sign(key, hashes.SHA256())
    )
    return to_pem(certificate).decode(), key_to_pem(key).decode()


def sign_certificate(
    authority_key: str, key: ec.EllipticCurvePublicKey, user: str, now_s: int, expires_s: int
) -> x509.Certificate:
    """Return a client certificate for a user's key."""
    signer = key_from_pem(authority_key.encode())
    not_before = datetime.fromtimestamp(now_s, UTC) - _BACKDATE
    signer_id = x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key())
    return (
        create_builder(_to_name(user), key, not_before, datetime.fromtimestamp(expires_s, UTC))
        .issuer_name(_to_name(AUTHORITY_NAME))
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(build_key_usage(can_sign_certificates=False), critical=True)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH]), critical=False)
        .add_extension(signer_id, critical=False)
        .sign(signer, hashes.SHA256())
    )


def _to_name(text: str) -> x509.Name:
    common_name = text.encode()[:_MAX_NAME_BYTES].decode(errors="ignore")
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])


async def log_in_with_token(env: AccessEnv, request: TokenLoginRequest) -> LoginResponse:
    """Exchange a token for a client certificate. See `issue_certificate` for errors."""
    token_id = compute_credential_id(request.Token.encode())
    return await issue_certificate(env, request, partial(redeem_token, token_id=token_id))


async def issue_certificate(
    env: AccessEnv, request: CertificateRequest, authenticate: Callable[[Transaction], Login]
) -> LoginResponse:
    """Issue a certificate to the authenticated user, and wait for the nodes to learn of it.

    `authenticate` runs in the same transaction, so a failed login does not consume a token.
    Errors:  InvalidArgument; Conflict if the cluster has no policy or too many credentials.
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
    """Return the private key of the user CA, creating the CA on the first login."""
    settings = tx.access_settings.require(ACCESS_SETTINGS_ID)
    if not settings.authority_key:
        certificate, key = create_authority(get_now_s(tx))
        settings = replace(settings, authority_certificate=certificate, authority_key=key)
        tx.access_settings.update(settings)
    return settings.authority_key


async def start_session_with_token(env: AccessEnv, request: SessionRequest) -> TokenResponse:
    """Exchange a token for a session. Errors: Unauthenticated, Conflict."""
    token_id = compute_credential_id(request.Token.encode())
    return await issue_session(env, 0, partial(redeem_token, token_id=token_id))


async def issue_session(
    env: AccessEnv, ttl_s: int, authenticate: Callable[[Transaction], Login]
) -> TokenResponse:
    """Issue a session token to the authenticated user, and wait for the nodes to learn of it.

    Errors:  Conflict if the cluster has no policy or too many credentials.
    """
    kind = CredentialKind.SESSION
    token, token_id = generate_token(TOKEN_PREFIX)

    def change(tx: Transaction) -> TokenResponse:
        check_has_policy(tx)
        login = authenticate(tx)
        expires_s = compute_expiry(kind, ttl_s, login, get_now_s(tx))
        add_credential(tx, token_id, kind, login, expires_s)
        return TokenResponse(ID=token_id, Token=token, User=login.user.Name, Expires=expires_s)

    response = await env.store.update(change)
    return replace(response, Warnings=await wait_for_nodes(env))
