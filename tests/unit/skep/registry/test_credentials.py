"""Malformed registry credentials are ignored."""

from __future__ import annotations

import base64

import pytest
from structlog.testing import capture_logs

from skep.registry.credentials import parse_credentials


@pytest.mark.parametrize("document", [b'{"password":"secret"', b'["secret"]', b'{"auth":"secret"}'])
def test_malformed_header_is_ignored_and_logged_without_its_content(document: bytes) -> None:
    """Docker ignores it too: a public image needs no credentials."""
    header = base64.b64encode(document).decode()

    with capture_logs() as lines:
        assert parse_credentials(header) is None

    assert [line["event"] for line in lines] == ["registry.malformed_credentials_ignored"]
    assert "secret" not in str(lines)
    assert header not in str(lines)
