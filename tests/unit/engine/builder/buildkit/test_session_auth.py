"""Logins of a client that asks token servers itself."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from api.errors import Forbidden, Unavailable
from engine.builder.buildkit.session_auth import find_login
from engine.ports.registry import DelegatedAuth
from protos.buildkit import session_pb2 as wire


@dataclass
class FakeSession:
    """A client with ann's login; what it shows as its key may be another's."""

    key: Ed25519PrivateKey = field(default_factory=Ed25519PrivateKey.generate)
    shown: Ed25519PrivateKey | None = None
    gives_tokens: bool = True
    asked: list[str] = field(default_factory=list)

    def offers(self, method: str) -> bool:
        return True

    async def ask(self, method: str, request: Any, answer: Any) -> Any:
        name = method.rpartition("/")[2]
        self.asked.append(name)
        match name:
            case "GetTokenAuthority":
                if not self.gives_tokens:
                    raise Unavailable("client side tokens disabled")
                public = (self.shown or self.key).public_key().public_bytes_raw()
                return wire.GetTokenAuthorityResponse(PublicKey=public)
            case "VerifyTokenAuthority":
                signed = self.key.sign(request.Payload) + request.Payload
                return wire.VerifyTokenAuthorityResponse(Signed=signed)
            case "FetchToken":
                return wire.FetchTokenResponse(Token=f"for {request.Scopes[0]}", ExpiresIn=300)
        return wire.CredentialsResponse(Username="ann", Secret="secret")


async def test_sessions_with_one_login_share_their_tokens() -> None:
    key = Ed25519PrivateKey.generate()
    session = FakeSession(key)

    logins = [await find_login(each, "host") for each in (session, FakeSession(key), FakeSession())]

    auths = [login.auth for login in logins if login]
    assert [True, True, True] == [isinstance(each, DelegatedAuth) for each in auths]
    first, second, other = (each.identity for each in auths if isinstance(each, DelegatedAuth))
    assert first == second != other
    assert "Credentials" not in session.asked


async def test_client_cannot_use_the_tokens_of_another() -> None:
    session = FakeSession(shown=Ed25519PrivateKey.generate())

    with pytest.raises(Forbidden, match="cannot prove its login for host"):
        await find_login(session, "host")


async def test_password_is_asked_for_where_the_client_gives_no_tokens() -> None:
    login = await find_login(FakeSession(gives_tokens=False), "host")

    assert login is not None
    assert ("ann", "secret") == (login.auth.username, login.auth.password)
