"""Begin a login at a provider and redeem its code, with the proof key of RFC 7636."""

from __future__ import annotations

import base64
import hashlib
import secrets
from collections.abc import Mapping
from urllib.parse import urlencode

from skep.api.errors import Unauthenticated
from skep.api.oidc.client import ProviderClient, ProviderRefused, ProviderTokens
from skep.api.oidc.discovery import ProviderUnavailable
from skep.api.types.providers import LoginProvider, ProviderMetadata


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


def build_authorization_url(
    provider: LoginProvider, metadata: ProviderMetadata, redirect_uri: str, state: str, nonce: str
) -> tuple[str, str]:
    """Return the address of the login page, and the verifier. Errors: ProviderUnavailable."""
    if not (endpoint := metadata.authorization_endpoint):
        raise ProviderUnavailable(provider.Name, "it offers no login in a browser")
    parameters, verifier = begin_authorization(provider, nonce)
    parameters |= {"response_type": "code", "redirect_uri": redirect_uri, "state": state}
    return f"{endpoint}{'&' if '?' in endpoint else '?'}{urlencode(parameters)}", verifier


def redeem_code(
    client: ProviderClient,
    metadata: ProviderMetadata,
    response: Mapping[str, str],
    redirect_uri: str,
    verifier: str,
) -> ProviderTokens:
    """Return the tokens for a redirect's parameters, whose state the caller has checked.

    Errors:  Unauthenticated, ProviderUnavailable.
    """
    provider = client.provider
    if response.get("iss", provider.Issuer) != provider.Issuer:  # RFC 9207
        raise Unauthenticated(f"the browser returned from another provider than {provider.Name}")
    if "code" not in response:
        error, description = response.get("error", "no code"), response.get("error_description", "")
        raise ProviderRefused(provider.Name, error, description)
    form = {"code": response["code"], "redirect_uri": redirect_uri, "code_verifier": verifier}
    return client.request_tokens(metadata, {"grant_type": "authorization_code", **form})
