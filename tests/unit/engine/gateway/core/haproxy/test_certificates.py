"""Certificates as payloads of commands."""

from __future__ import annotations

import pytest

from engine.gateway.core.haproxy.certificates import normalize
from skep.api.types.networking.gateway import HostCertificate


def block(kind: str, body: str = "AAAA") -> str:
    return f"-----BEGIN {kind}-----\n{body}\n-----END {kind}-----\n"


def host_certificate(text: str, name: str = "shop.test") -> HostCertificate:
    return HostCertificate(names=(name,), pem=text.encode())


def test_text_around_the_blocks_and_empty_lines_are_left_out() -> None:
    text = (
        "Bag Attributes\n\n"
        + block("CERTIFICATE", "AA\r\n\r\nAA")
        + "\nquit\n"
        + block("PRIVATE KEY")
    )

    certificate = normalize(host_certificate(text))

    assert certificate.pem == block("CERTIFICATE") + block("PRIVATE KEY")
    assert "AAAA" not in repr(certificate)


@pytest.mark.parametrize(
    ("certificate", "reason"),
    [
        (host_certificate(block("CERTIFICATE")), "private key"),
        (host_certificate(block("CERTIFICATE") + block("ENCRYPTED PRIVATE KEY")), "unencrypted"),
        (host_certificate(block("CERTIFICATE", "A" * 50_000) + block("PRIVATE KEY")), "more than"),
        (
            host_certificate(block("CERTIFICATE") + block("PRIVATE KEY"), "a [verify none]"),
            "host names",
        ),
    ],
)
def test_unusable_certificate_is_refused(certificate: HostCertificate, reason: str) -> None:
    with pytest.raises(ValueError, match=reason):
        normalize(certificate)
