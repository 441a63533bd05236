"""The verification of ID tokens."""

from __future__ import annotations

import base64
import json

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from hypothesis import given
from hypothesis import strategies as st
from joserfc import jwt
from joserfc.jwk import KeySet, OctKey, OKPKey

from manager.access.oidc.core.tokens import (
    IdToken,
    InvalidIdToken,
    UnknownSigningKey,
    verify_id_token,
    verify_nonce,
)
from skep.api.types.auth.providers import Provider
from tests.fakes.id_tokens import KEYCLOAK, generate_key, sign_id_token

NOW_S = 1_700_000_000
KEY = generate_key()
PROVIDER = Provider(Name="corp", Issuer=KEYCLOAK["iss"], ClientID="skep")
_JSON = st.recursive(st.none() | st.booleans() | st.integers() | st.text(), st.lists, max_leaves=3)


def sign(**claims: object) -> str:
    return sign_id_token(KEY, KEYCLOAK | claims, NOW_S)


def verify(text: str) -> IdToken:
    return verify_id_token(text, PROVIDER, KeySet([KEY]), NOW_S)


def encode(value: object) -> str:
    return base64.urlsafe_b64encode(json.dumps(value).encode()).decode().rstrip("=")


@pytest.mark.parametrize(
    "claims", [{}, {"aud": ["skep", "account"]}, {"azp": None}, {"iat": NOW_S + 30}]
)
def test_valid_token_is_accepted_until_its_expiry_and_the_leeway(claims: dict) -> None:
    token = verify(sign(**claims))

    assert (token.claims["sub"], token.expires_s) == (KEYCLOAK["sub"], NOW_S + 360)


@pytest.mark.parametrize(
    ("claims", "reason"),
    [
        ({"iss": "https://other.example.com"}, "its iss is https://other.example.com, but must be"),
        ({"iss": KEYCLOAK["iss"] + "/"}, "its iss is"),
        ({"iss": [KEYCLOAK["iss"]]}, "its iss is"),
        ({"aud": "skep2"}, "its aud is skep2, but must be skep"),
        ({"aud": []}, "its aud is"),
        ({"aud": ["skep", "wiki"], "azp": "wiki"}, "its azp is wiki"),
        ({"exp": NOW_S - 60}, "it has expired"),
        ({"exp": "never"}, "its claim exp is invalid"),
        ({"nbf": NOW_S + 61}, "clocks"),
        ({"iat": NOW_S + 61}, "clocks"),
        ({"iat": NOW_S - 25 * 3600}, "more than a day old"),
        ({"padding": "x" * 70_000}, "larger than"),
        *(
            ({name: None}, f"lacks the claim {name}")
            for name in ("iss", "aud", "sub", "exp", "iat")
        ),
    ],
)
def test_token_with_a_wrong_claim_is_refused(claims: dict, reason: str) -> None:
    with pytest.raises(InvalidIdToken, match=reason):
        verify(sign(**claims))


def test_unsigned_token_is_refused() -> None:
    payload = sign().split(".")[1]

    with pytest.raises(InvalidIdToken, match="its algorithm"):
        verify(f"{encode({'alg': 'none', 'kid': KEY.kid})}.{payload}.")


def test_token_with_a_symmetric_algorithm_is_refused() -> None:
    secret = OctKey.import_key(json.dumps(KEY.as_dict(private=False)))

    with pytest.raises(InvalidIdToken, match="its algorithm"):
        verify(jwt.encode({"alg": "HS256", "kid": KEY.kid}, KEYCLOAK, secret))


def test_token_of_another_key_is_refused() -> None:
    other = generate_key()

    with pytest.raises(UnknownSigningKey):
        verify(sign_id_token(other, KEYCLOAK, NOW_S))
    with pytest.raises(InvalidIdToken, match="its signature is invalid"):
        verify(sign_id_token(other, KEYCLOAK, NOW_S, kid=KEY.kid))


@pytest.mark.parametrize("kind", ["at+jwt", "application/at+JWT", "logout+jwt"])
def test_other_kinds_of_token_are_refused(kind: str) -> None:
    with pytest.raises(InvalidIdToken, match="access token or a logout token"):
        verify(sign_id_token(KEY, KEYCLOAK, NOW_S, typ=kind))


@given(
    st.dictionaries(st.sampled_from(["alg", "kid", "crit", "b64", "typ", "jwk"]), _JSON) | _JSON,
    st.sampled_from([{}, {"alg": "ES256", "kid": KEY.kid}, {"alg": "RS256", "kid": KEY.kid}]),
    st.text(max_size=8),
)
def test_malformed_token_is_refused(header: object, base: dict, signature: str) -> None:
    header = base | header if isinstance(header, dict) else header

    with pytest.raises(InvalidIdToken):
        verify(f"{encode(header)}.{encode(KEYCLOAK)}.{signature}")


def test_digest_does_not_depend_on_the_signature() -> None:
    first, second = sign(jti="1"), sign(jti="1")

    assert first != second
    assert verify(first).digest == verify(second).digest != verify(sign(jti="2")).digest


@pytest.mark.parametrize(
    ("nonce", "is_required"), [("other", False), ("other", True), (None, True)]
)
def test_token_of_another_login_is_refused(nonce: str | None, is_required: bool) -> None:
    verify_nonce(verify(sign(nonce="mine")), "mine", is_required=is_required)
    verify_nonce(verify(sign()), "mine", is_required=False)

    with pytest.raises(InvalidIdToken, match="another login"):
        verify_nonce(verify(sign(nonce=nonce)), "mine", is_required=is_required)


@pytest.mark.filterwarnings("error", "ignore::ResourceWarning")  # of other tests' garbage
@pytest.mark.parametrize("algorithm", ["EdDSA", "Ed25519"])
def test_ed25519_is_accepted_under_both_names(algorithm: str) -> None:
    def to_text(data: bytes) -> str:
        return base64.urlsafe_b64encode(data).decode().rstrip("=")

    key = Ed25519PrivateKey.generate()
    public = {"kty": "OKP", "crv": "Ed25519", "x": to_text(key.public_key().public_bytes_raw())}
    keys = KeySet([OKPKey.import_key(public)])
    claims = KEYCLOAK | {"iat": NOW_S, "exp": NOW_S + 60}
    signed = f"{encode({'alg': algorithm})}.{encode(claims)}"

    token = verify_id_token(f"{signed}.{to_text(key.sign(signed.encode()))}", PROVIDER, keys, NOW_S)

    assert token.claims == claims
    with pytest.raises(InvalidIdToken, match="signature is invalid"):
        verify_id_token(f"{signed}.{to_text(key.sign(b'other'))}", PROVIDER, keys, NOW_S)
