"""TLS certificates from an ACME CA, and the cluster's ACME account key."""

from __future__ import annotations

from typing import Final

from msgspec import Struct

from manager.state.objects.meta import StoredObject, derive_id

ACCOUNT_ID: Final = "account"


def certificate_id(host: str) -> str:
    """Return the id of a host name's certificate."""
    return derive_id(host)


class AcmeAccount(StoredObject, frozen=True, kw_only=True):
    """The account key in PEM, and its thumbprint (RFC 7638). A cluster has at most one."""

    key: bytes = b""
    thumbprint: str = ""

    def __repr__(self) -> str:
        return f"AcmeAccount(thumbprint={self.thumbprint!r})"


class IssuedCertificate(Struct, frozen=True, kw_only=True):
    """An issued certificate. `pem` holds the chain and the private key.

    directory:  the ACME directory URL of the issuing CA.
    renew_ns:   when to renew the certificate.
    advice_ns:  when to next poll the CA for ACME Renewal Information (ARI).
    """

    pem: bytes
    directory: str
    received_ns: int
    not_before_ns: int
    not_after_ns: int
    renew_ns: int
    advice_ns: int = 0

    def __repr__(self) -> str:
        return f"IssuedCertificate(not_after_ns={self.not_after_ns})"


class PendingOrder(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An ACME order in progress, with the private key (PEM) for the requested certificate.

    is_published: the name servers have got a wildcard's TXT values; `placed_ns` is then that time.
    """

    url: str
    directory: str
    key: bytes
    placed_ns: int
    is_published: bool = False

    def __repr__(self) -> str:
        return f"PendingOrder(url={self.url!r})"


class OrderFailure(Struct, frozen=True, kw_only=True):
    """The most recent failed order. `count` is the number of consecutive failures.

    If the CA is unreachable after a refusal, only `reason` and `retry_after_ns` are updated.
    settings:       a digest of the ACME settings that the failed order used.
    is_refusal:     the CA rejected the order; otherwise it sent no usable response.
    retry_after_ns: the earliest time of the next attempt, from the CA's Retry-After header.
    """

    reason: str
    at_ns: int
    count: int
    settings: str
    is_refusal: bool = False
    retry_after_ns: int = 0


class TxtRecord(Struct, frozen=True, kw_only=True):
    """The value of a DNS-01 challenge that may be in a zone, and that Skep must remove.

    secret_id: the version of the secret whose credentials added it.
    failures, error, retry_ns: the failed removals, the last one's reason, and the next one's time.
    """

    zone: str
    name: str
    value: str
    order_url: str
    secret_id: str
    name_servers: tuple[str, ...] = ()
    failures: int = 0
    error: str = ""
    retry_ns: int = 0


class Certificate(StoredObject, frozen=True, kw_only=True):
    """The certificate of a host name or wildcard, and the state of its issuance or renewal."""

    host: str = ""
    issued: IssuedCertificate | None = None
    order: PendingOrder | None = None
    failure: OrderFailure | None = None
    txt_records: tuple[TxtRecord, ...] = ()
