"""Get registry credentials from a client's session, preferring client-side tokens to passwords.

A client that supports `FetchToken` requests bearer tokens from the registry itself, so the daemon
does not need its password for them. The client identifies its credentials by a public key, the
token authority. The key is the same in all of the client's sessions, so they can share cached
tokens. Because the key is public, the client must prove that it holds the private key by signing a
random challenge.
"""

from __future__ import annotations

import secrets
from collections.abc import Sequence
from dataclasses import dataclass

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

from engine.builder.buildkit.sessions import Session
from engine.builder.client import RegistryCredentials
from protos.buildkit import session_pb2 as wire
from skep.api.errors import Forbidden, Unavailable, Unsupported
from skep.api.types.registry import AuthConfig
from skep.registry.core.auth import BearerToken, new_token

_SERVICE = "/moby.filesync.v1.Auth"
_CREDENTIALS = f"{_SERVICE}/Credentials"
_FETCH_TOKEN = f"{_SERVICE}/FetchToken"
_GET_TOKEN_AUTHORITY = f"{_SERVICE}/GetTokenAuthority"
_VERIFY_TOKEN_AUTHORITY = f"{_SERVICE}/VerifyTokenAuthority"
_CLIENT_ID = "buildkit-client"  # BuildKit's OAuth client ID
_SIGNATURE_BYTES = 64
# The salt makes keys differ per daemon, so a daemon cannot impersonate a client elsewhere.
_SALT = secrets.token_bytes(32)


async def find_credentials(session: Session, host: str) -> RegistryCredentials | None:
    """Return the client's credentials for a registry, or None if it has none."""
    if all(map(session.supports, (_FETCH_TOKEN, _GET_TOKEN_AUTHORITY, _VERIFY_TOKEN_AUTHORITY))):
        try:
            authority = await _verify_token_authority(session, host)
        except (Unavailable, Unsupported):  # the user disabled client-side tokens
            pass
        else:
            return RegistryCredentials("", "", SessionAuthProvider(session, host), authority)
    return await _request_credentials(session, host)


@dataclass(frozen=True, slots=True)
class SessionAuthProvider:
    """Implements `AuthProvider` by requesting tokens through the client's session."""

    session: Session
    host: str

    async def token(self, realm: str, service: str, scopes: Sequence[str]) -> BearerToken:
        """Implement `AuthProvider.token`."""
        request = wire.FetchTokenRequest(
            ClientID=_CLIENT_ID, Host=self.host, Realm=realm, Service=service, Scopes=scopes
        )
        response = await self.session.call_unary(_FETCH_TOKEN, request, wire.FetchTokenResponse)
        return new_token(response.Token, response.ExpiresIn)

    async def login(self) -> AuthConfig | None:
        """Implement `AuthProvider.login`."""
        credentials = await _request_credentials(self.session, self.host)
        return credentials.auth if credentials else None


async def _request_credentials(session: Session, host: str) -> RegistryCredentials | None:
    if not session.supports(_CREDENTIALS):
        return None
    request = wire.CredentialsRequest(Host=host)
    try:
        response = await session.call_unary(_CREDENTIALS, request, wire.CredentialsResponse)
    except Unsupported:
        return None
    return RegistryCredentials(response.Username, response.Secret) if response.Secret else None


async def _verify_token_authority(session: Session, host: str) -> str:
    """Return the verified public key. Errors: Forbidden if the client lacks the private key."""
    request = wire.GetTokenAuthorityRequest(Host=host, Salt=_SALT)
    response = await session.call_unary(
        _GET_TOKEN_AUTHORITY, request, wire.GetTokenAuthorityResponse
    )
    key, payload = response.PublicKey, secrets.token_bytes(32)
    challenge = wire.VerifyTokenAuthorityRequest(Host=host, Payload=payload, Salt=_SALT)
    proof = await session.call_unary(
        _VERIFY_TOKEN_AUTHORITY, challenge, wire.VerifyTokenAuthorityResponse
    )
    try:
        Ed25519PublicKey.from_public_bytes(key).verify(proof.Signed[:_SIGNATURE_BYTES], payload)
    except (InvalidSignature, ValueError) as error:
        raise Forbidden(f"token authority verification failed for {host}") from error
    return key.hex()
