"""Registry credentials of a client that fetches tokens itself."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from engine.builder.buildkit.session_auth import find_credentials
from protos.buildkit import session_pb2 as wire
from skep.api.errors import Forbidden, Unavailable
from skep.registry.port import DelegatedAuth


@dataclass
class FakeSession:
    """A client with ann's credentials. It may present `claimed_key` instead of its own key."""

    key: Ed25519PrivateKey = field(default_factory=Ed25519PrivateKey.generate)
    claimed_key: Ed25519PrivateKey | None = None
    gives_tokens: bool = True
    calls: list[str] = field(default_factory=list)

    def supports(self, method: str) -> bool:
        return True

    async def call_unary(self, method: str, request: Any, response_type: Any) -> Any:
        name = method.rpartition("/")[2]
        self.calls.append(name)
        match name:
            case "GetTokenAuthority":
                if not self.gives_tokens:
                    raise Unavailable("client side tokens disabled")
                public = (self.claimed_key or self.key).public_key().public_bytes_raw()
                return wire.GetTokenAuthorityResponse(PublicKey=public)
            case "VerifyTokenAuthority":
                signed = self.key.sign(request.Payload) + request.Payload
                return wire.VerifyTokenAuthorityResponse(Signed=signed)
            case "FetchToken":
                return wire.FetchTokenResponse(Token=f"for {request.Scopes[0]}", ExpiresIn=300)
        return wire.CredentialsResponse(Username="ann", Secret="secret")


async def test_sessions_with_the_same_credentials_share_tokens() -> None:
    key = Ed25519PrivateKey.generate()
    session = FakeSession(key)

    all_credentials = [
        await find_credentials(client, "host")
        for client in (session, FakeSession(key), FakeSession())
    ]

    auths = [credentials.auth for credentials in all_credentials if credentials]
    assert [isinstance(auth, DelegatedAuth) for auth in auths] == [True, True, True]
    first, second, other = (auth.identity for auth in auths if isinstance(auth, DelegatedAuth))
    assert first == second != other
    assert "Credentials" not in session.calls


async def test_client_cannot_use_the_tokens_of_another() -> None:
    session = FakeSession(claimed_key=Ed25519PrivateKey.generate())

    with pytest.raises(Forbidden, match="token authority verification failed for host"):
        await find_credentials(session, "host")


async def test_password_is_requested_if_client_tokens_are_disabled() -> None:
    credentials = await find_credentials(FakeSession(gives_tokens=False), "host")

    assert credentials is not None
    assert (credentials.auth.username, credentials.auth.password) == ("ann", "secret")
