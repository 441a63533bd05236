"""Find the X.509 certificates in the data of a secret or config."""

from __future__ import annotations

import binascii
import re
from codecs import BOM_UTF16_BE, BOM_UTF16_LE
from collections.abc import Iterator
from contextlib import suppress
from itertools import islice
from typing import Final

from cryptography import x509

from skep.process.times import SECOND_NS

MAX_CERTIFICATES: Final = 500

_PEM_BODY: Final = re.compile(rb"-----BEGIN CERTIFICATE-----([^-]*)")
# A SEQUENCE with a length of one or two bytes.
_DER_PREFIXES: Final = (b"\x30\x81", b"\x30\x82")


def find_earliest_validity(data: bytes) -> tuple[int, int] | None:
    """Return the start and end, in nanoseconds, of the certificate that expires first.

    The data is one certificate in DER, or any text with certificates in PEM, also inside JSON or
    YAML. Damaged certificates are skipped. Returns None if there is no certificate.
    """
    periods = []
    for der in islice(_iter_candidates(data), MAX_CERTIFICATES):
        with suppress(ValueError, x509.InvalidVersion):
            certificate = x509.load_der_x509_certificate(der)
            start, end = certificate.not_valid_before_utc, certificate.not_valid_after_utc
            periods.append((int(start.timestamp()) * SECOND_NS, int(end.timestamp()) * SECOND_NS))
    return min(periods, key=lambda period: period[1], default=None)


def _iter_candidates(data: bytes) -> Iterator[bytes]:
    if data.startswith(_DER_PREFIXES):
        yield data
    if data.startswith((BOM_UTF16_LE, BOM_UTF16_BE)):  # as PowerShell writes files
        data = data.replace(b"\0", b"")
    for block in _PEM_BODY.finditer(data):
        body = block[1].replace(rb"\r", b"").replace(rb"\n", b"")  # JSON escapes line breaks
        try:
            yield binascii.a2b_base64(body)
        except binascii.Error:
            yield b""  # it counts towards the limit
