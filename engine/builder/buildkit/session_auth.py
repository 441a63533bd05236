"""A client's logins for registries: its passwords stay there, where it offers that.

Such a client asks token servers itself. A key of its own stands for each login, the same in all of
its sessions, so that these can share tokens. It has to sign with it: others know its public half.
"""

from __future__ import annotations

import secrets
from collections.abc import Sequence
from dataclasses import dataclass

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

from api.errors import Forbidden, Unavailable, Unsupported
from api.types.registry import AuthConfig
from engine.builder.buildkit.sessions import Session
from engine.builder.client import RegistryCredentials
from engine.core.images.auth import BearerToken, new_token
from protos.buildkit import session_pb2 as wire

_SERVICE = "/moby.filesync.v1.Auth"
_CREDENTIALS = f"{_SERVICE}/Credentials"
_FETCH = f"{_SERVICE}/FetchToken"
_AUTHORITY = f"{_SERVICE}/GetTokenAuthority"
_VERIFY = f"{_SERVICE}/VerifyTokenAuthority"
_CLIENT = "buildkit-client"  # what token servers know BuildKit by
_SIGNATURE_BYTES = 64
# Keys differ between daemons, so that none can pass for a client at another one.
_SALT = secrets.token_bytes(32)


async def find_login(session: Session, host: str) -> RegistryCredentials | None:
    """Return the client's login for a registry, None if it has none to give."""
    if all(map(session.offers, (_FETCH, _AUTHORITY, _VERIFY))):
        try:
            authority = await _authority(session, host)
        except (Unavailable, Unsupported):  # The user has turned it off.
            pass
        else:
            return RegistryCredentials("", "", ClientTokens(session, host), authority)
    return await _credentials(session, host)


@dataclass(frozen=True, slots=True)
class ClientTokens:
    """Fulfils `LoginKeeper`."""

    session: Session
    host: str

    async def token(self, realm: str, service: str, scopes: Sequence[str]) -> BearerToken:
        """Fulfil `LoginKeeper.token`."""
        request = wire.FetchTokenRequest(
            ClientID=_CLIENT, Host=self.host, Realm=realm, Service=service, Scopes=scopes
        )
        found = await self.session.ask(_FETCH, request, wire.FetchTokenResponse)
        return new_token(found.Token, found.ExpiresIn)

    async def login(self) -> AuthConfig | None:
        """Fulfil `LoginKeeper.login`."""
        found = await _credentials(self.session, self.host)
        return found.auth if found else None


async def _credentials(session: Session, host: str) -> RegistryCredentials | None:
    if not session.offers(_CREDENTIALS):
        return None
    request = wire.CredentialsRequest(Host=host)
    try:
        found = await session.ask(_CREDENTIALS, request, wire.CredentialsResponse)
    except Unsupported:
        return None
    return RegistryCredentials(found.Username, found.Secret) if found.Secret else None


async def _authority(session: Session, host: str) -> str:
    """Return the public key of a login. Errors: Forbidden, when the client does not have it."""
    asked = wire.GetTokenAuthorityRequest(Host=host, Salt=_SALT)
    key = (await session.ask(_AUTHORITY, asked, wire.GetTokenAuthorityResponse)).PublicKey
    payload = secrets.token_bytes(32)
    proof = wire.VerifyTokenAuthorityRequest(Host=host, Payload=payload, Salt=_SALT)
    signed = (await session.ask(_VERIFY, proof, wire.VerifyTokenAuthorityResponse)).Signed
    try:
        Ed25519PublicKey.from_public_bytes(key).verify(signed[:_SIGNATURE_BYTES], payload)
    except (InvalidSignature, ValueError) as error:
        raise Forbidden(f"the client cannot prove its login for {host}") from error
    return key.hex()
