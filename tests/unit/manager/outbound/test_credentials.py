"""Credentials in secrets, as users write them."""

from __future__ import annotations

from contextlib import suppress

import pytest
from cryptography.hazmat.primitives.serialization import Encoding
from hypothesis import given
from hypothesis import strategies as st

from manager.outbound.credentials import parse_credentials
from tests.support.authority import Authority

BEARER = (("Authorization", "Bearer s3cret"),)
PEM = Authority().certificate.public_bytes(Encoding.PEM)


@pytest.mark.parametrize(
    ("data", "expected"),
    [
        (b"s3cret", BEARER),
        (b"bearer s3cret\n", BEARER),
        (b"# for Prometheus\n\n  Authorization: Bearer s3cret  \r\n", BEARER),
        (b"Authorization:Bearer s3cret", BEARER),
        ("s3cret\r\n".encode("utf-8-sig"), BEARER),
        ("s3cret\r\n".encode("utf-16"), BEARER),
        (b"ann:pass: word\n", (("Authorization", "Basic YW5uOnBhc3M6IHdvcmQ="),)),
        (b"s3cret\nX-Scope-OrgID:shop", (*BEARER, ("X-Scope-OrgID", "shop"))),
    ],
)
def test_headers_are_parsed_in_every_accepted_form(data: bytes, expected: tuple) -> None:
    assert parse_credentials(data).headers == expected


def test_certificates_can_be_mixed_with_headers_and_openssl_notes() -> None:
    data = b"subject=CN = root\n" + PEM.replace(b"\n", b"\r\n") + b"s3cret" + PEM

    credentials = parse_credentials(data)

    assert (credentials.headers, credentials.ca_certificates) == (BEARER, 2 * PEM.decode())
    assert "s3cret" not in repr(credentials)


@pytest.mark.parametrize(
    ("data", "expected"),
    [
        (b"# s3cret\n", "neither credentials nor a certificate"),
        (b"\xff\x00s3cret", "not text"),
        (b"s3cret\nann:s3cret", "line 2 sets a header that an earlier line has set"),
        (b"my s3cret token", "line 1 is not `Name: value`"),
        (b"X-Key: s3cret\x00", "line 1 has a control character"),
        (b"Content-Length: s3cret", "Skep sets itself"),
        (b"https://host/s3cret", "may not have this address"),
        (b"-----BEGIN PRIVATE KEY-----\ns3cret", "only certificates"),
        (b"-----BEGIN CERTIFICATE-----\ns3cret", "incomplete"),
        (b"-----BEGIN CERTIFICATE-----\ns3cret\n-----END CERTIFICATE-----", "line 3 is invalid"),
        (b"s3cret" * 2000, "more than 8000 characters"),
        (b"".join(b"X-%d: s3cret\n" % number for number in range(21)), "the limit is 20"),
    ],
    ids=range(12),
)
def test_unusable_content_is_refused_without_quoting_it(data: bytes, expected: str) -> None:
    with pytest.raises(ValueError, match=expected) as refusal:
        parse_credentials(data)

    assert "s3cret" not in str(refusal.value)


@given(st.text(alphabet="aX-: \t\r\n\x00\x85\u2028é#", max_size=20))
def test_accepted_header_is_one_line(text: str) -> None:
    with suppress(ValueError):
        for name, value in parse_credentials(text.encode()).headers:
            assert (name + value).replace("\t", "").isprintable()
            assert value.split()
