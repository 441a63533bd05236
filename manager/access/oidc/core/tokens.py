"""Verify an ID token against its provider's settings and keys.

joserfc is imported lazily. This does not block: the thread that parsed the keys has loaded it.
Source: OpenID Connect Core 1.0, section 3.1.3.7; RFC 8725.
"""

# ruff: noqa: PLC0415

from __future__ import annotations

import hashlib
import json
from functools import cache
from typing import TYPE_CHECKING, Any, Final

from msgspec import Struct

from skep.api.errors import Unauthenticated
from skep.api.oidc.discovery import MAX_TOKEN_BYTES
from skep.api.types.auth.providers import Provider
from skep.process.printable import sanitize_line

if TYPE_CHECKING:
    from joserfc.jwk import KeySet
    from joserfc.jws import JWSRegistry

ALGORITHMS: Final = (
    "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "Ed25519",
    "EdDSA",
)  # fmt: skip
_LEEWAY_S: Final = 60
_MAX_AGE_S: Final = 24 * 3600
_OTHER_TOKEN_TYPES: Final = ("at+jwt", "logout+jwt")


class InvalidIdToken(Unauthenticated):
    """The ID token is invalid. The message never contains the token."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"the ID token is refused: {sanitize_line(reason)}")


class UnknownSigningKey(InvalidIdToken):
    """The key set lacks a token's key, which the provider may have added after the last fetch."""

    def __init__(self, provider: Provider) -> None:
        super().__init__(f"no key of the provider {provider.Name} ({provider.Issuer}) signed it")


class IdToken(Struct, frozen=True):
    """A verified token.

    digest:     a hash of the claims, not of the token, whose signature is malleable.
    expires_s:  when managers stop accepting the token, in seconds since the epoch.
    """

    claims: dict[str, Any]
    digest: str
    expires_s: int


@cache
def _create_registry() -> JWSRegistry:
    from joserfc.jwa import EdDSAAlgorithm
    from joserfc.jws import JWSRegistry

    class EdDsa(EdDSAAlgorithm):
        """RFC 8037's name for Ed25519 and Ed448. It is deprecated, but providers send it."""

        security_warning = ""

    class Registry(JWSRegistry):
        max_header_length = 8 << 10  # the default is too small for a header with a certificate
        algorithms = {**JWSRegistry.algorithms, "EdDSA": EdDsa()}  # noqa: RUF012 - as in the base class

    return Registry(algorithms=ALGORITHMS, strict_check_header=False)


def verify_id_token(text: str, provider: Provider, keys: KeySet, now_s: int) -> IdToken:
    """Check a token's signature, issuer, audience and times. Errors: InvalidIdToken."""
    claims = _verify_signature(text, provider, keys)
    _verify_claims(claims, provider, now_s)
    expires_s = int(min(claims["exp"], claims["iat"] + _MAX_AGE_S)) + _LEEWAY_S
    if expires_s <= now_s:
        raise InvalidIdToken("it is more than a day old")
    digest = hashlib.sha256(json.dumps(claims, sort_keys=True).encode()).hexdigest()
    return IdToken(claims, digest, expires_s)


def verify_nonce(token: IdToken, nonce: str, *, is_required: bool) -> None:
    """Check that a token with a nonce was requested for this login. Errors: InvalidIdToken."""
    if token.claims.get("nonce", None if is_required else nonce) != nonce:
        raise InvalidIdToken("it was requested for another login, as its nonce shows")


def _verify_signature(text: str, provider: Provider, keys: KeySet) -> dict[str, Any]:
    from joserfc import errors, jwt

    if len(text) > MAX_TOKEN_BYTES:
        raise InvalidIdToken(f"it is larger than {MAX_TOKEN_BYTES} bytes")
    try:
        token = jwt.decode(text, keys, registry=_create_registry())
    except errors.InvalidKeyIdError:
        raise UnknownSigningKey(provider) from None
    except errors.UnsupportedAlgorithmError:
        raise InvalidIdToken(f"its algorithm is not one of {', '.join(ALGORITHMS)}") from None
    except errors.BadSignatureError:
        raise InvalidIdToken("its signature is invalid") from None
    except (errors.JoseError, ValueError, TypeError, RecursionError):
        raise InvalidIdToken("it is not a signed JSON Web Token") from None
    if str(token.header.get("typ")).lower().removeprefix("application/") in _OTHER_TOKEN_TYPES:
        raise InvalidIdToken("it is an access token or a logout token")
    return token.claims


def _verify_claims(claims: dict[str, Any], provider: Provider, now_s: int) -> None:
    from joserfc import errors, jwt

    expected = {"iss": provider.Issuer, "aud": provider.ClientID or provider.Audience}
    if provider.ClientID:
        expected["azp"] = provider.ClientID
    options: dict[str, jwt.ClaimsOption] = {
        name: {"essential": name != "azp", "value": value} for name, value in expected.items()
    }
    options |= {name: {"essential": True} for name in ("sub", "exp", "iat")}
    try:
        jwt.JWTClaimsRegistry(now_s, _LEEWAY_S, **options).validate(claims)
    except errors.ExpiredTokenError:
        raise InvalidIdToken("it has expired") from None
    except errors.MissingClaimError as error:
        raise InvalidIdToken(f"it lacks the claim {error.claim}") from None
    except errors.InvalidClaimError as error:
        name = error.claim
        if name in expected:
            reason = f"its {name} is {str(claims[name])[:200]}, but must be {expected[name]}"
        elif name in ("iat", "nbf"):
            reason = f"its {name} is not in the past: check the managers' clocks"
        else:
            reason = f"its claim {name} is invalid"
        raise InvalidIdToken(reason) from None
