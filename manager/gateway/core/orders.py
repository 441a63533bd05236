"""The lifecycle of a host name's ACME certificate (RFC 8555), as a state machine.

    no order ──PLACE──► order ──CONTINUE──► by the order's status at the CA:
      ▲  ▲                ▲                   challenged: respond, once all nodes can
      │  │                └────────────────── waiting:    poll again
      │  │                                    ready:      finalize
      │  └── issued ◄──────────────────────── valid:      store the chain
      └───── failure, back-off ◄───────────── invalid, refused, or too slow

An issued certificate serves until the next one replaces it. FETCH_RENEWAL_INFO moves its renewal
time (RFC 9773), and DELETE removes a certificate that no service uses, after its expiry.
All state is in the stored `Certificate`, so a new leader continues where the last one stopped.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from manager.core.objects.certificate import (
    Certificate,
    IssuedCertificate,
    OrderFailure,
    PendingOrder,
)
from manager.gateway.core.acme_settings import AcmeSettings
from manager.gateway.core.pem import UnusablePem, read_bundle

_SECOND_NS: Final = 10**9
_HOUR_NS: Final = 3600 * _SECOND_NS
_ORDER_TIMEOUT_NS: Final = _HOUR_NS // 2
# CAs count refusals, such as failed challenges, against their rate limits.
_MIN_REFUSAL_BACKOFF_NS: Final = 60 * _SECOND_NS
_MAX_REFUSAL_BACKOFF_NS: Final = 6 * _HOUR_NS
_MIN_OUTAGE_BACKOFF_NS: Final = 5 * _SECOND_NS
_MAX_OUTAGE_BACKOFF_NS: Final = _HOUR_NS // 2
_MAX_RETRY_AFTER_NS: Final = 7 * 24 * _HOUR_NS
_REASON_LIMIT: Final = 500


class OrderStep(Enum):
    """The leader's next work on a certificate."""

    PLACE = auto()
    CONTINUE = auto()
    FETCH_RENEWAL_INFO = auto()
    DELETE = auto()


class OrderStatus(Enum):
    """An order's status at the CA; `pending` is CHALLENGED until we respond, then WAITING."""

    CHALLENGED = auto()
    WAITING = auto()
    READY = auto()
    VALID = auto()


class OrderProgress(Struct, frozen=True):
    """An order's status, and the URL of its next request: challenge, finalization or chain."""

    status: OrderStatus
    url: str = ""
    retry_after_s: float = 0.0


class RenewalInfo(Struct, frozen=True):
    """A time in the CA's suggested renewal window (None without one), and when to poll again."""

    renew_ns: int | None = None
    retry_after_s: float = 6 * 3600.0


class AcmeError(Exception):
    """An attempt failed. is_refusal: the CA rejected the request, which ends the order."""

    def __init__(self, reason: str, *, is_refusal: bool = False, retry_after_s: float = 0) -> None:
        printable = "".join(c if c.isprintable() else " " for c in reason[:_REASON_LIMIT])
        super().__init__(printable)
        self.is_refusal = is_refusal
        self.retry_after_s = retry_after_s


def next_step(
    certificate: Certificate, settings: AcmeSettings, service_changed_ns: int | None
) -> tuple[OrderStep, int]:
    """Return the next step and its earliest time.

    service_changed_ns: the last change of a service that uses the certificate; None without one.
    """
    issued, order = certificate.issued, certificate.order
    if service_changed_ns is None:
        return OrderStep.DELETE, _deletion_time_ns(certificate)
    retry_ns = retry_time_ns(certificate.failure, settings, service_changed_ns)
    if order is not None and order.directory == settings.directory:
        return OrderStep.CONTINUE, retry_ns
    if issued is None or issued.directory != settings.directory:
        return OrderStep.PLACE, retry_ns
    if issued.advice_ns < issued.renew_ns:
        return OrderStep.FETCH_RENEWAL_INFO, issued.advice_ns
    return OrderStep.PLACE, max(issued.renew_ns, retry_ns)


def retry_time_ns(failure: OrderFailure | None, settings: AcmeSettings, changed_ns: int) -> int:
    """Return the end of a back-off. New settings end it, and a changed service shortens it."""
    if failure is None or failure.settings != settings.digest:
        return 0
    first_ns, longest_ns = (
        (_MIN_REFUSAL_BACKOFF_NS, _MAX_REFUSAL_BACKOFF_NS)
        if failure.is_refusal
        else (_MIN_OUTAGE_BACKOFF_NS, _MAX_OUTAGE_BACKOFF_NS)
    )
    doublings = 0 if changed_ns > failure.at_ns else min(failure.count - 1, 20)
    return max(failure.at_ns + min(first_ns << doublings, longest_ns), failure.retry_after_ns)


def is_overdue(order: PendingOrder, now_ns: int) -> bool:
    """Return whether an order that still waits for the CA should be given up."""
    return now_ns > order.placed_ns + _ORDER_TIMEOUT_NS


def with_chain(certificate: Certificate, chain: bytes, now_ns: int) -> Certificate:
    """Return the certificate after its order has delivered. Errors: AcmeError for a bad chain."""
    order = certificate.order
    assert order is not None
    try:
        bundle = read_bundle(chain, order.key)
    except UnusablePem as error:
        raise AcmeError(f"the authority's answer {error}", is_refusal=True) from None
    if not bundle.covers(certificate.host):
        raise AcmeError("the authority's certificate is for another name", is_refusal=True)
    issued = IssuedCertificate(
        pem=bundle.pem,
        directory=order.directory,
        received_ns=now_ns,
        not_before_ns=bundle.not_before_ns,
        not_after_ns=bundle.not_after_ns,
        renew_ns=0,
    )
    two_thirds_ns = bundle.not_before_ns + _lifetime_ns(issued) * 2 // 3
    return replace(
        certificate, issued=_with_renewal_time(issued, two_thirds_ns), order=None, failure=None
    )


def with_renewal_info(certificate: Certificate, info: RenewalInfo, now_ns: int) -> Certificate:
    """Return the certificate with the renewal time that the CA suggests, if any."""
    issued = certificate.issued
    assert issued is not None
    if info.renew_ns is not None:
        issued = _with_renewal_time(issued, info.renew_ns)
    pause_ns = min(max(int(info.retry_after_s * _SECOND_NS), 60 * _SECOND_NS), 24 * _HOUR_NS)
    return replace(certificate, issued=replace(issued, advice_ns=now_ns + pause_ns))


def with_failure(
    certificate: Certificate, error: AcmeError, settings: AcmeSettings, now_ns: int
) -> Certificate:
    """Return the certificate after a failed attempt. An outage keeps the order."""
    last = certificate.failure
    is_repeated = last and (last.settings, last.is_refusal) == (settings.digest, error.is_refusal)
    failure = OrderFailure(
        reason=str(error),
        at_ns=now_ns,
        count=last.count + 1 if last and is_repeated else 1,
        settings=settings.digest,
        is_refusal=error.is_refusal,
        retry_after_ns=now_ns + min(int(error.retry_after_s * _SECOND_NS), _MAX_RETRY_AFTER_NS),
    )
    order = certificate.order
    is_over = error.is_refusal or (order is not None and now_ns > order.placed_ns + 24 * _HOUR_NS)
    return replace(certificate, order=None if is_over else order, failure=failure)


def _lifetime_ns(issued: IssuedCertificate) -> int:
    return issued.not_after_ns - issued.not_before_ns


def _with_renewal_time(issued: IssuedCertificate, renew_ns: int) -> IssuedCertificate:
    """Clamp the renewal time, so that bad ARI data or a bad clock causes no expiry and no flood."""
    earliest_ns = issued.received_ns + min(_HOUR_NS, max(_lifetime_ns(issued) // 3, _SECOND_NS))
    latest_ns = issued.not_after_ns - _lifetime_ns(issued) // 10
    return replace(issued, renew_ns=max(earliest_ns, min(renew_ns, latest_ns)))


def _deletion_time_ns(certificate: Certificate) -> int:
    """Return the time after which the record is of no use to a recreated service."""
    issued, order, failure = certificate.issued, certificate.order, certificate.failure
    return max(
        issued.not_after_ns if issued else 0,
        order.placed_ns + _ORDER_TIMEOUT_NS if order else 0,
        max(failure.at_ns + _MIN_REFUSAL_BACKOFF_NS, failure.retry_after_ns) if failure else 0,
    )
