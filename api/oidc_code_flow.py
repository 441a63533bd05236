"""The parameters that begin a login at a provider, with the proof key of RFC 7636."""

from __future__ import annotations

import base64
import hashlib
import secrets

from api.types.providers import LoginProvider


def begin_authorization(provider: LoginProvider, nonce: str) -> tuple[dict[str, str], str]:
    """Return the parameters of an authorization request, and the verifier that redeems its code."""
    verifier = secrets.token_urlsafe(32)
    challenge = base64.urlsafe_b64encode(hashlib.sha256(verifier.encode()).digest())
    parameters = {
        "client_id": provider.ClientID,
        "scope": " ".join(provider.Scopes),
        "nonce": nonce,
        "code_challenge": challenge.decode().rstrip("="),
        "code_challenge_method": "S256",
    }
    return parameters, verifier
