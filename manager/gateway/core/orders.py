"""The lifecycle of a host name's ACME certificate (RFC 8555), as a state machine.

    no order ──PLACE──► order ──CONTINUE──► depending on the order's status at the CA:
      ▲  ▲                ▲                   challenged: respond once all nodes are ready
      │  │                └────────────────── waiting:    poll again
      │  │                                    ready:      finalize
      │  └── issued ◄──────────────────────── valid:      store the chain
      └───── failure, back-off ◄───────────── invalid, refused, or too slow

An issued certificate is served until the next one replaces it. FETCH_RENEWAL_INFO adjusts its
renewal time (ARI, RFC 9773), and DELETE removes an unused certificate once it has expired.
A wildcard's challenges wait for the name servers instead, and CLEAN_UP removes their TXT values.
All state is in the stored `Certificate`, so a new leader continues where the last one stopped.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from manager.gateway.core.acme_settings import AcmeSettings
from manager.gateway.core.pem import UnusablePem, read_bundle
from manager.gateway.core.txt_records import list_stale_records
from manager.gateway.core.wildcards import list_certificate_names
from manager.state.objects.certificate import (
    Certificate,
    IssuedCertificate,
    OrderFailure,
    PendingOrder,
)
from skep.process.printable import sanitize_line
from skep.process.times import DAY_NS, HOUR_NS, MINUTE_NS, SECOND_NS

_ORDER_TIMEOUT_NS: Final = HOUR_NS // 2
# A failure is either a refusal (permanent, such as a failed challenge) or an outage (transient).
# Refusals get a longer back-off, because CAs count them against their rate limits.
_MIN_REFUSAL_BACKOFF_NS: Final = MINUTE_NS
_MAX_REFUSAL_BACKOFF_NS: Final = 6 * HOUR_NS
_MIN_OUTAGE_BACKOFF_NS: Final = 5 * SECOND_NS
_MAX_OUTAGE_BACKOFF_NS: Final = HOUR_NS // 2
_MAX_RETRY_AFTER_NS: Final = 7 * DAY_NS


class OrderStep(Enum):
    """The next action that the leader takes for a certificate."""

    PLACE = auto()
    CONTINUE = auto()
    FETCH_RENEWAL_INFO = auto()
    CLEAN_UP = auto()
    DELETE = auto()


class OrderStatus(Enum):
    """The status of an order at the CA.

    ACME's `pending` is split in two: CHALLENGED until the challenge is answered, then WAITING.
    """

    CHALLENGED = auto()
    WAITING = auto()
    READY = auto()
    VALID = auto()


class DnsChallenge(Struct, frozen=True):
    """An unanswered DNS-01 challenge, and the TXT value that it asks for."""

    url: str
    value: str


class OrderProgress(Struct, frozen=True):
    """An order's status, and the challenge, finalization or certificate URL to request next.

    dns_challenges: the challenges of a wildcard's order, in place of `url`.
    """

    status: OrderStatus
    url: str = ""
    retry_after_s: float = 0.0
    dns_challenges: tuple[DnsChallenge, ...] = ()


class RenewalInfo(Struct, frozen=True):
    """The ACME Renewal Information (ARI) of a certificate.

    renew_ns: a time within the CA's suggested renewal window; None if the CA suggests none.
    retry_after_s: how long to wait before fetching the information again.
    """

    renew_ns: int | None = None
    retry_after_s: float = 6 * 3600.0


class AcmeError(Exception):
    """A request to the CA failed.

    is_refusal: the CA rejected the request permanently, so the order must be discarded.
    """

    def __init__(self, reason: str, *, is_refusal: bool = False, retry_after_s: float = 0) -> None:
        super().__init__(sanitize_line(reason))
        self.is_refusal = is_refusal
        self.retry_after_s = retry_after_s


def plan_next_step(
    certificate: Certificate, settings: AcmeSettings, service_changed_ns: int | None
) -> tuple[OrderStep, int]:
    """Return the next step, and the earliest time at which to run it.

    service_changed_ns: when a service that uses the certificate was last updated; None if no
    service uses it.
    """
    step, due_ns = _plan_order_step(certificate, settings, service_changed_ns)
    stale = list_stale_records(certificate, is_wanted=service_changed_ns is not None)
    if stale and (step is OrderStep.DELETE or stale[0].retry_ns <= due_ns):
        return OrderStep.CLEAN_UP, stale[0].retry_ns
    return step, due_ns


def _plan_order_step(
    certificate: Certificate, settings: AcmeSettings, service_changed_ns: int | None
) -> tuple[OrderStep, int]:
    issued, order = certificate.issued, certificate.order
    if service_changed_ns is None:
        return OrderStep.DELETE, _compute_deletion_time_ns(certificate)
    retry_ns = compute_retry_time_ns(certificate.failure, settings, service_changed_ns)
    if order is not None and order.directory == settings.directory:
        return OrderStep.CONTINUE, retry_ns
    if issued is None or issued.directory != settings.directory:
        return OrderStep.PLACE, retry_ns
    # `advice_ns` is the time at which to fetch the renewal information again.
    if issued.advice_ns < issued.renew_ns:
        return OrderStep.FETCH_RENEWAL_INFO, issued.advice_ns
    return OrderStep.PLACE, max(issued.renew_ns, retry_ns)


def compute_retry_time_ns(
    failure: OrderFailure | None, settings: AcmeSettings, changed_ns: int
) -> int:
    """Return when the backoff ends. New ACME settings cancel it; a service update resets it."""
    if failure is None or failure.settings != settings.digest:
        return 0
    min_backoff_ns, max_backoff_ns = (
        (_MIN_REFUSAL_BACKOFF_NS, _MAX_REFUSAL_BACKOFF_NS)
        if failure.is_refusal
        else (_MIN_OUTAGE_BACKOFF_NS, _MAX_OUTAGE_BACKOFF_NS)
    )
    doublings = 0 if changed_ns > failure.at_ns else min(failure.count - 1, 20)
    return max(
        failure.at_ns + min(min_backoff_ns << doublings, max_backoff_ns), failure.retry_after_ns
    )


def is_published(certificate: Certificate) -> bool:
    """Return whether an order's TXT values are in place. Withdrawing a wildcard removes them."""
    order = certificate.order
    urls = {record.order_url for record in certificate.txt_records}
    return order is not None and order.is_published and order.url in urls


def has_timed_out(order: PendingOrder, now_ns: int) -> bool:
    """Return whether a pending order has timed out."""
    return now_ns > order.placed_ns + _ORDER_TIMEOUT_NS


def with_chain(certificate: Certificate, chain: bytes, now_ns: int) -> Certificate:
    """Return the certificate with its newly issued chain. Errors: AcmeError for a bad chain."""
    order = certificate.order
    assert order is not None
    try:
        bundle = read_bundle(chain, order.key)
    except UnusablePem as error:
        raise AcmeError(f"the CA's response {error}", is_refusal=True) from None
    if not all(map(bundle.covers, list_certificate_names(certificate.host))):
        raise AcmeError("the CA issued a certificate for a different name", is_refusal=True)
    issued = IssuedCertificate(
        pem=bundle.pem,
        directory=order.directory,
        received_ns=now_ns,
        not_before_ns=bundle.not_before_ns,
        not_after_ns=bundle.not_after_ns,
        renew_ns=0,
    )
    default_renew_ns = bundle.not_before_ns + _lifetime_ns(issued) * 2 // 3
    return replace(
        certificate, issued=_with_renewal_time(issued, default_renew_ns), order=None, failure=None
    )


def with_renewal_info(certificate: Certificate, info: RenewalInfo, now_ns: int) -> Certificate:
    """Return the certificate with the renewal time that the CA suggests, if any."""
    issued = certificate.issued
    assert issued is not None
    if info.renew_ns is not None:
        issued = _with_renewal_time(issued, info.renew_ns)
    poll_interval_ns = min(max(int(info.retry_after_s * SECOND_NS), MINUTE_NS), DAY_NS)
    return replace(certificate, issued=replace(issued, advice_ns=now_ns + poll_interval_ns))


def with_failure(
    certificate: Certificate, error: AcmeError, settings: AcmeSettings, now_ns: int
) -> Certificate:
    """Record a failed attempt. A transient error keeps the order, and a refusal discards it."""
    previous = certificate.failure
    if previous is not None and previous.settings != settings.digest:
        previous = None
    retry_after_ns = now_ns + min(int(error.retry_after_s * SECOND_NS), _MAX_RETRY_AFTER_NS)
    if previous is not None and previous.is_refusal and not error.is_refusal:
        # A rate limit or an outage must not reset the back-off from earlier refusals, so their
        # count is kept. Instead, wait as long as the outage has lasted so far, which doubles the
        # delay on each attempt without a second counter.
        since_ns = (
            certificate.order.placed_ns
            if certificate.order
            else compute_retry_time_ns(replace(previous, retry_after_ns=0), settings, 0)
        )
        pause_ns = min(max(now_ns - since_ns, _MIN_OUTAGE_BACKOFF_NS), _MAX_OUTAGE_BACKOFF_NS)
        retry_after_ns = max(retry_after_ns, now_ns + pause_ns)
        failure = replace(previous, reason=str(error), retry_after_ns=retry_after_ns)
    else:
        is_repeated = previous is not None and previous.is_refusal == error.is_refusal
        failure = OrderFailure(
            reason=str(error),
            at_ns=now_ns,
            count=previous.count + 1 if previous and is_repeated else 1,
            settings=settings.digest,
            is_refusal=error.is_refusal,
            retry_after_ns=retry_after_ns,
        )
    order = certificate.order
    should_discard_order = error.is_refusal or (
        order is not None and now_ns > order.placed_ns + DAY_NS
    )
    return replace(certificate, order=None if should_discard_order else order, failure=failure)


def _lifetime_ns(issued: IssuedCertificate) -> int:
    return issued.not_after_ns - issued.not_before_ns


def _with_renewal_time(issued: IssuedCertificate, renew_ns: int) -> IssuedCertificate:
    """Set the renewal time, clamped to a safe range.

    Bad ARI data or clock skew must neither let the certificate expire nor cause a renewal loop.
    """
    earliest_ns = issued.received_ns + min(HOUR_NS, max(_lifetime_ns(issued) // 3, SECOND_NS))
    latest_ns = issued.not_after_ns - _lifetime_ns(issued) // 10
    return replace(issued, renew_ns=max(earliest_ns, min(renew_ns, latest_ns)))


def _compute_deletion_time_ns(certificate: Certificate) -> int:
    """Return when an unused record may be deleted. Until then, a recreated service can reuse it."""
    issued, order, failure = certificate.issued, certificate.order, certificate.failure
    return max(
        issued.not_after_ns if issued else 0,
        order.placed_ns + _ORDER_TIMEOUT_NS if order else 0,
        max(failure.at_ns + _MIN_REFUSAL_BACKOFF_NS, failure.retry_after_ns) if failure else 0,
    )
