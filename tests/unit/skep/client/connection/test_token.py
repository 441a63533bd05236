"""Where `skep` sends SKEP_TOKEN."""

from __future__ import annotations

import pytest

from skep.api.errors import InvalidArgument
from skep.client.connection.token import build_token_headers
from skep.client.core.endpoint import TlsFiles, parse_endpoint

VERIFIED = TlsFiles(should_verify=True)


@pytest.mark.parametrize(
    ("token", "address", "tls", "is_sent"),
    [
        ("skep_1a\n", "tcp://node1:2376", VERIFIED, True),
        ("skep_1a", "tcp://127.0.0.1:2375", None, True),
        ("skep_1a", "ssh://node1", None, False),
        ("skep_1a", "unix:///run/skep.sock", None, False),
        ("skep_once_1a", "tcp://node1:2376", VERIFIED, False),
        ("", "tcp://node1:2376", VERIFIED, False),
    ],
)
def test_token_is_sent_only_on_tcp(monkeypatch, token, address, tls, is_sent) -> None:
    monkeypatch.setenv("SKEP_TOKEN", token)

    headers = build_token_headers(parse_endpoint(address, tls))

    assert headers == ({"Authorization": "Bearer skep_1a"} if is_sent else {})


@pytest.mark.parametrize(
    ("token", "tls"),
    [
        ("skep_1a", None),
        ("skep_1a", TlsFiles(should_verify=False)),
        ("hvs.other", VERIFIED),
        ("skep_1a\r\nHost: x", VERIFIED),
    ],
)
def test_unverified_server_or_another_secret_is_refused(monkeypatch, token, tls) -> None:
    monkeypatch.setenv("SKEP_TOKEN", token)

    with pytest.raises(InvalidArgument) as error:
        build_token_headers(parse_endpoint("tcp://node1:2376", tls))

    assert token not in error.value.message
