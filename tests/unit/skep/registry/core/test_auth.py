"""Registry credentials, challenges (RFC 9110), realms and tokens."""

from __future__ import annotations

import base64
import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from skep.api.errors import Forbidden, InvalidArgument
from skep.api.types.registry import AuthConfig
from skep.registry.core.auth import (
    Challenge,
    MalformedAuth,
    auth_from_header,
    auths_from_header,
    basic_auth_header,
    build_refresh_form,
    build_token_query,
    check_realm,
    is_local_host,
    parse_challenges,
    parse_token_response,
)


def encoded(document: object) -> str:
    """Return a header's value as the Docker CLI encodes it."""
    return base64.urlsafe_b64encode(json.dumps(document).encode()).decode()


def test_registry_config_header_gives_credentials_by_domain() -> None:
    """Its keys are addresses as `docker login` stores them."""
    header = encoded(
        {
            "https://index.docker.io/v1/": {"username": "ann", "password": "a"},
            "r.io:5000": {"auth": base64.b64encode(b"bob:b").decode()},
            "http://s.io": {"identitytoken": "t"},
            "u.io": {},
        }
    )

    auths = auths_from_header(header)

    assert {domain: auth.username for domain, auth in auths.items()} == {
        "docker.io": "ann",
        "r.io:5000": "bob",
        "s.io": "",
    }
    assert auths_from_header("") == {}


def test_registry_auth_header_accepts_any_base64_and_key_case() -> None:
    header = encoded(
        {"Username": "ann", "password": "p??>>w", "serveraddress": "r.io", "email": None}
    )
    expected = AuthConfig(username="ann", password="p??>>w", serveraddress="r.io")

    assert {"-", "_"} & set(header)
    assert auth_from_header(header) == expected
    assert auth_from_header(header.rstrip("=")) == expected
    assert auth_from_header(header.replace("-", "+").replace("_", "/")) == expected


@pytest.mark.parametrize(
    "header", ["", "  ", encoded({}), encoded(None), encoded({"username": None})]
)
def test_empty_header_gives_no_credentials(header: str) -> None:
    """The Docker CLI always sends the header."""
    assert auth_from_header(header) is None


@pytest.mark.parametrize(
    "header",
    ["%%%", "abc", encoded([]), encoded({"username": 1}), encoded({"auth": "?"}), "A" * 100_000],
)
def test_malformed_header_is_rejected(header: str) -> None:
    with pytest.raises(MalformedAuth, match="invalid X-Registry-Auth header"):
        auth_from_header(header)


def test_auth_field_is_split_into_username_and_password() -> None:
    """config.json stores credentials in this form."""
    pair = base64.b64encode(b"ann:a:b??>").decode()

    for variant in (pair, pair.rstrip("="), pair.replace("/", "_").replace("+", "-")):
        auth = auth_from_header(encoded({"auth": variant}))

        assert auth is not None
        assert (auth.username, auth.password) == ("ann", "a:b??>")
        assert basic_auth_header(auth) == f"Basic {pair}"


def test_password_does_not_appear_in_repr() -> None:
    """It could reach tracebacks and logs (tests/SECURITY.md)."""
    assert "secret" not in repr(AuthConfig(username="a", password="secret"))


def test_challenges_are_parsed_with_quoting() -> None:
    """One header has two challenges, with commas and escapes inside quotes."""
    header = 'Bearer realm="https://a/t?x=1,2",service="a \\"b\\"", scope=pull, Basic realm="z"'

    assert parse_challenges([header]) == [
        Challenge("bearer", {"realm": "https://a/t?x=1,2", "service": 'a "b"', "scope": "pull"}),
        Challenge("basic", {"realm": "z"}),
    ]
    assert parse_challenges(["Negotiate", 'BASIC realm="q"']) == [
        Challenge("negotiate"),
        Challenge("basic", {"realm": "q"}),
    ]


@given(st.text())
def test_challenge_parser_accepts_any_text(text: str) -> None:
    for challenge in parse_challenges([text]):
        assert challenge.scheme


@pytest.mark.parametrize(
    "realm",
    [
        "http://169.254.169.254/latest/meta-data",
        "https://169.254.169.254/",
        "https://localhost/token",
        "https://127.0.0.1/token",
        "https://[::1]/token",
        "https://[::ffff:127.0.0.1]/token",
        "https://2130706433/token",
        "https://0x7f000001/token",
        "http://auth.r.io/token",
        "https://user:pw@auth.r.io/",
        "file:///etc/passwd",
        "https://",
        "https://a:99999/",
        "https://[::1",
        "",
    ],
)
def test_unsafe_realm_is_rejected(realm: str) -> None:
    """Cases: internal addresses, no TLS, malformed URLs."""
    with pytest.raises(Forbidden):
        check_realm(realm, "https://r.io", allow_http=False)


def test_public_realm_and_loopback_realm_of_loopback_registry_are_accepted() -> None:
    check_realm("https://auth.docker.io/token", "https://registry-1.docker.io", allow_http=False)
    check_realm("http://127.0.0.1:5001/t", "http://127.0.0.1:5000", allow_http=True)
    assert not is_local_host("r.io")


def test_token_request_has_scope_and_service() -> None:
    """It is a query in the token specification, and a form in OAuth2."""
    challenge = Challenge("bearer", {"realm": "x", "service": "r.io", "scope": "repository:a:pull"})

    assert (
        build_token_query(challenge, "repository:b:pull", AuthConfig(username="ann", password="p"))
        == "account=ann&scope=repository%3Ab%3Apull&service=r.io"
    )
    assert build_token_query(challenge, "", None) == "scope=repository%3Aa%3Apull&service=r.io"
    assert build_refresh_form(challenge, "", "t")["grant_type"] == "refresh_token"


def test_each_scope_is_a_separate_query_parameter() -> None:
    """The token specification says "specified multiple times"; OAuth2 has a single field."""
    scope = "repository:a:pull,push repository:b:pull"
    challenge = Challenge("bearer", {"realm": "x"})

    assert (
        build_token_query(challenge, scope, None)
        == "scope=repository%3Aa%3Apull%2Cpush&scope=repository%3Ab%3Apull"
    )
    assert scope == build_refresh_form(challenge, scope, "t")["scope"]


def test_token_lifetime_defaults_to_a_minute_and_is_capped_at_a_day() -> None:
    assert parse_token_response(b'{"token":"a"}').ttl_s == 60
    assert parse_token_response(b'{"access_token":"a","expires_in":300}').ttl_s == 300
    assert parse_token_response(b'{"token":"a","expires_in":1e300}').ttl_s == 86_400


@pytest.mark.parametrize(
    "body", [b"", b"{}", b"[", b'{"token":"a\\r\\nX: y"}', b'{"token":1}', b"[" * 100_000]
)
def test_unusable_token_is_rejected(body: bytes) -> None:
    """The token becomes part of a header."""
    with pytest.raises(InvalidArgument):
        parse_token_response(body)
