"""The choice of a provider, and the sources of a CI job's token."""

from __future__ import annotations

import io
import json
from pathlib import Path

import pytest
from msgspec.structs import replace

from skep.api.errors import InvalidArgument
from skep.api.oidc.client import ProviderClient
from skep.api.types.auth.logins import CertificateRequest, IdTokenLoginRequest
from skep.api.types.auth.providers import LoginProvider, ProviderMetadata
from skep.client.oidc.id_token import IdTokenOptions, prepare_login
from tests.fakes.egress_proxy import Answer, serve_answers
from tests.fakes.id_tokens import KEYCLOAK, generate_key, sign_id_token

PEOPLE = LoginProvider(Name="corp", Issuer="https://127.0.0.1:1", ClientID="skep")
JOBS = LoginProvider(Name="ci", Issuer="https://127.0.0.1:1", Audience="prod")


@pytest.fixture(autouse=True)
def _outside_ci(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("SKEP_ID_TOKEN", "ACTIONS_ID_TOKEN_REQUEST_URL", "GITHUB_ACTIONS", "GITLAB_CI"):
        monkeypatch.delenv(name, raising=False)


def prepare(providers: list[LoginProvider], **options: str) -> IdTokenLoginRequest:
    return prepare_login(providers, IdTokenOptions(**options), CertificateRequest(CSR="csr", TTL=9))


def test_token_comes_from_a_file_or_standard_input_before_the_variable(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "token").write_text("file\n")
    monkeypatch.setenv("SKEP_ID_TOKEN", "variable")
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"input\n")))

    logins = [prepare([PEOPLE, JOBS], token_file=path) for path in (f"{tmp_path}/token", "-", "")]

    assert logins == [
        IdTokenLoginRequest(Provider="ci", IDToken=token, CSR="csr", TTL=9)
        for token in ("file", "input", "variable")
    ]
    assert "variable" not in repr(logins)


@pytest.mark.parametrize(
    ("providers", "options", "variable", "message"),
    [
        ([], {}, "", "ask an administrator for a one-time token"),
        ([PEOPLE, JOBS], {"provider": "x"}, "", "no provider x: give --provider one of corp, ci"),
        ([PEOPLE, replace(PEOPLE, Name="b"), JOBS], {}, "", "give --provider one of corp, b$"),
        ([PEOPLE, JOBS], {}, "GITHUB_ACTIONS", "id-token: write"),
        ([PEOPLE, JOBS], {}, "GITLAB_CI", "the audience prod into SKEP_ID_TOKEN"),
        ([PEOPLE], {}, "GITLAB_CI", "no provider for CI jobs"),
        ([JOBS], {"token_file": "/nonexistent"}, "", "cannot read /nonexistent"),
        ([JOBS], {"token_file": "/dev/null"}, "", "holds no ID token"),
        ([JOBS], {"token_file": "/dev/zero"}, "", "holds no ID token"),
    ],
)
def test_login_that_cannot_start_says_what_to_do(
    providers: list, options: dict, variable: str, message: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    if variable:
        monkeypatch.setenv(variable, "true")

    with pytest.raises(InvalidArgument, match=message):
        prepare(providers, **options)


@pytest.mark.parametrize(
    ("claims", "expected"),
    [(["preferred_username", "realm_access.roles"], None), ([], None), (["teams"], "access")],
)
def test_access_token_is_kept_only_if_the_id_token_lacks_a_claim(claims, expected) -> None:
    tokens = {"id_token": sign_id_token(generate_key(), KEYCLOAK), "access_token": "access"}
    with serve_answers(lambda _: Answer(200, json.dumps(tokens).encode())) as port:
        url = f"http://127.0.0.1:{port}"
        metadata = ProviderMetadata(issuer=url, jwks_uri=url, token_endpoint=url)
        received = ProviderClient(replace(PEOPLE, Claims=claims)).request_tokens(metadata, {})

    assert (received.id_token, received.access_token) == (tokens["id_token"], expected)
