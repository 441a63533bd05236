"""Render the public signing keys as API responses, a JWK Set and an OIDC discovery document."""

from __future__ import annotations

from typing import Any, Final

from manager.identity.core.keyring import compute_end_ns
from manager.identity.core.settings import get_issuer_url
from manager.state.core.query import View
from manager.state.objects.signing_key import SigningKey
from skep.api.errors import NotFound
from skep.api.labels.table.cluster import IDENTITY_ISSUER
from skep.api.types.auth.identity import SigningKeyState, SigningKeyStatus
from skep.process.times import to_api_time

ALGORITHM: Final = "RS256"
"""The only algorithm that Vault, AWS, Google Cloud and Microsoft Entra all accept."""
JWKS_PATH: Final = "/.well-known/jwks.json"


def describe_keys(view: View) -> list[SigningKeyStatus]:
    """Return the published keys, the newest first."""
    return [
        SigningKeyStatus(
            ID=key.id,
            State=key.state,
            CreatedAt=to_api_time(key.meta.created_ns),
            Until="" if (end_ns := compute_end_ns(view, key)) is None else to_api_time(end_ns),
            HoldReason=key.hold_reason,
            PEM=key.public_pem,
            JWK=_to_jwk(key),
        )
        for key in _sort_keys(view)
    ]


def build_key_set(view: View) -> dict[str, Any]:
    """Return the JWK Set."""
    return {"keys": [_to_jwk(key) for key in _sort_keys(view)]}


def build_discovery_document(view: View) -> dict[str, Any]:
    """Return the provider's metadata. Errors: NotFound if the issuer has no URL."""
    issuer = next(map(get_issuer_url, view.clusters), "")
    if not issuer:
        raise NotFound(
            "discovery needs the issuer's URL: "
            f"set it with `skep cluster label {IDENTITY_ISSUER}=URL`"
        )
    return {
        "issuer": issuer,
        "jwks_uri": issuer + JWKS_PATH,
        "response_types_supported": ["id_token"],
        "subject_types_supported": ["public"],
        "id_token_signing_alg_values_supported": [ALGORITHM],
    }


def _sort_keys(view: View) -> list[SigningKey]:
    states = list(SigningKeyState)
    return sorted(view.signing_keys, key=lambda key: (states.index(key.state), -key.since_ns))


def _to_jwk(key: SigningKey) -> dict[str, str]:
    return {**key.public_jwk, "kid": key.id, "use": "sig", "alg": ALGORITHM}
