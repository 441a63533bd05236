"""The polling of the device flow."""

from __future__ import annotations

import msgspec
import pytest

from skep.api.errors import SkepError
from skep.api.oidc.client import ProviderRefused
from skep.api.oidc.discovery import ProviderUnavailable
from skep.api.types.auth.providers import LoginProvider, ProviderMetadata
from skep.client.oidc.id_token import run_device_flow

PENDING = ProviderRefused("corp", "authorization_pending", "")
SLOW_DOWN = ProviderRefused("corp", "slow_down", "")
DOWN = ProviderUnavailable("corp", "status 502")


class ScriptedProvider:
    """Answers each poll with the next error, and then with a token."""

    provider = LoginProvider(Name="corp", Issuer="https://sso.example.com", ClientID="skep")

    def __init__(self, errors: list[SkepError]) -> None:
        self.sleeps: list[float] = []
        self._errors = list(errors)

    def log_in(self) -> str:
        metadata = ProviderMetadata(issuer="", jwks_uri="")
        return run_device_flow(self, metadata, "nonce", self.sleeps.append)

    def post(self, url: str, kind: type, form: dict) -> object:
        codes = {"device_code": "secret", "user_code": "AB-CD\x1b", "expires_in": 60}
        return msgspec.convert({"verification_uri": "https://sso.example.com/d", **codes}, kind)

    def request_tokens(self, metadata: ProviderMetadata, form: dict) -> str:
        if self._errors:
            raise self._errors.pop(0)
        return "token"


def test_polling_slows_down_and_outlasts_a_failure(capsys: pytest.CaptureFixture[str]) -> None:
    provider = ScriptedProvider([PENDING, SLOW_DOWN, DOWN])

    assert provider.log_in() == "token"
    assert provider.sleeps == [5, 5, 10, 15]
    assert capsys.readouterr().err == (
        "To log in, open https://sso.example.com/d\nand enter or confirm the code AB-CD\n"
    )


@pytest.mark.parametrize(
    ("errors", "message"),
    [
        ([PENDING] * 12, "the code expired"),
        ([ProviderRefused("corp", "expired_token", "")], "the code expired"),
        ([ProviderRefused("corp", "access_denied", "")], "refused the login: access_denied"),
        ([DOWN] * 3, "status 502"),
    ],
)
def test_polling_ends_with_the_reason(errors: list[SkepError], message: str) -> None:
    with pytest.raises(SkepError, match=message):
        ScriptedProvider(errors).log_in()
