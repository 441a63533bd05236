"""Compute when a version of a secret or config expires, and when to start warning about it.

The time comes from the X.509 certificates in its data, or from the label `skep.expires`.
Expiry only causes warnings. It is computed on demand and never stored, so it also covers versions
that earlier releases created.
"""

from __future__ import annotations

import binascii
import re
from codecs import BOM_UTF16_BE, BOM_UTF16_LE
from collections.abc import Iterator, Mapping
from contextlib import suppress
from itertools import islice
from typing import Final

from cryptography import x509
from msgspec import Struct

from manager.gateway.core.certificate_secrets import format_time
from manager.state.core.secret_references import list_secret_and_config_ids
from manager.state.core.transaction import Transaction
from manager.state.objects.config import Config
from manager.state.objects.secret import Secret
from manager.state.queries.secret_versions import get_kind_name, get_original_name
from skep.api.labels.table.secrets import EXPIRES
from skep.api.types.tasks import TaskSpec
from skep.process.times import DAY_NS, SECOND_NS

MAX_CERTIFICATES: Final = 500

_PEM_BODY: Final = re.compile(rb"-----BEGIN CERTIFICATE-----([^-]*)")
# A DER certificate starts with an ASN.1 SEQUENCE whose length takes one or two bytes.
_DER_PREFIXES: Final = (b"\x30\x81", b"\x30\x82")

_MAX_WARNING_NS: Final = 14 * DAY_NS
_MAX_CACHED_VERSIONS: Final = 20_000

# Keyed by a version's id and its data's hash: unlike `lru_cache`, this keeps no data alive.
_validities: dict[tuple[str, int], tuple[int, int] | None] = {}


def find_earliest_validity(data: bytes) -> tuple[int, int] | None:
    """Return the validity period, in nanoseconds, of the certificate that expires first.

    The data may be a DER certificate, or any text that contains PEM certificates, including JSON
    and YAML. Damaged certificates are skipped. Returns None if there is no certificate.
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
    if data.startswith((BOM_UTF16_LE, BOM_UTF16_BE)):  # PowerShell writes files in UTF-16
        data = data.replace(b"\0", b"")
    for block in _PEM_BODY.finditer(data):
        body = block[1].replace(rb"\r", b"").replace(rb"\n", b"")  # JSON escapes line breaks
        try:
            yield binascii.a2b_base64(body)
        except binascii.Error:
            yield b""  # an invalid block still counts towards `MAX_CERTIFICATES`


class Expiry(Struct, frozen=True, kw_only=True):
    """The period in which a version is valid."""

    start_ns: int
    end_ns: int
    is_certificate: bool

    @property
    def warning_ns(self) -> int:
        """When warnings start: 14 days before expiry, or in the last quarter of a short period."""
        return self.end_ns - min(_MAX_WARNING_NS, max(self.end_ns - self.start_ns, 0) // 4)

    def describe(self, subject: str, now_ns: int) -> str:
        """Return a sentence about `subject`, such as "a certificate in version 2 expires at …"."""
        subject = f"a certificate in {subject}" if self.is_certificate else subject
        verb = "expired" if self.end_ns <= now_ns else "expires"
        return f"{subject} {verb} at {format_time(self.end_ns)}"


def get_expiry(version: Secret | Config) -> Expiry | None:
    """Return a version's expiry, from its label or its certificates, whichever is earlier."""
    label, created_ns = EXPIRES.find(version.spec.Labels), version.meta.created_ns
    if label == EXPIRES.type.zero:
        return None
    expiries = []
    if label is not None:
        end_ns = label.compute_end_ns(created_ns)
        expiries.append(Expiry(start_ns=created_ns, end_ns=end_ns, is_certificate=False))
    if validity := _get_validity(version):
        expiries.append(Expiry(start_ns=validity[0], end_ns=validity[1], is_certificate=True))
    return min(expiries, key=lambda expiry: expiry.end_ns, default=None)


def describe_expired(version: Secret | Config, now_ns: int) -> list[str]:
    """Return a warning if a version has expired."""
    expiry = get_expiry(version)
    if expiry is None or now_ns < expiry.end_ns:
        return []
    return [expiry.describe(f"{get_kind_name(version)} {get_original_name(version)}", now_ns)]


def describe_expired_references(tx: Transaction, spec: TaskSpec) -> list[str]:
    """Return a warning for each expired secret or config of a task spec."""
    return [
        warning
        for version_id in dict.fromkeys(list_secret_and_config_ids(spec))
        if (version := tx.secrets.get(version_id) or tx.configs.get(version_id))
        for warning in describe_expired(version, tx.now_ns)
    ]


def _get_validity(version: Secret | Config) -> tuple[int, int] | None:
    key = (version.id, hash(version.spec.Data))
    try:
        return _validities[key]
    except KeyError:
        if len(_validities) >= _MAX_CACHED_VERSIONS:
            _validities.clear()
        validity = _validities[key] = find_earliest_validity(version.spec.Data)
        return validity


def has_expiry_date(labels: Mapping[str, str]) -> bool:
    """Return whether `skep.expires` is an absolute date, which applies to only one version."""
    return bool(EXPIRES.read(labels).date_ns)


def inherit_labels(current: Mapping[str, str], own: Mapping[str, str]) -> dict[str, str]:
    """Return the labels for a new version, inherited from the `current` version's labels.

    `skep.expires` is not inherited if it is a date. The new version's `own` labels may set a date.
    """
    labels = dict(current)
    if has_expiry_date(current):
        del labels[EXPIRES.name]
    return {**labels, EXPIRES.name: own[EXPIRES.name]} if has_expiry_date(own) else labels
