"""ACME orders: retry back-off and renewal times."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.gateway.core.acme_settings import AcmeSettings
from manager.gateway.core.orders import (
    AcmeError,
    OrderStep,
    RenewalInfo,
    plan_next_step,
    with_chain,
    with_failure,
    with_renewal_info,
)
from manager.state.objects.certificate import Certificate, PendingOrder
from tests.fakes.web_certificates import make_certificate

S = 10**9
DAY = 24 * 3600 * S
NOW = 1_700_000_000 * S
SETTINGS = AcmeSettings(directory="https://ca.test/dir")
KEY_PAIR = make_certificate("a.test", start_ns=NOW, days=90)
ORDER = PendingOrder(url="1", directory=SETTINGS.directory, key=KEY_PAIR.key, placed_ns=NOW)
ORDERED = Certificate(id="a", host="a.test", order=ORDER)
ISSUED = with_chain(ORDERED, KEY_PAIR.chain, NOW)
REFUSAL = AcmeError("no", is_refusal=True)


def after_failures(error: AcmeError, times: int) -> Certificate:
    certificate = ORDERED
    for _ in range(times):
        certificate = with_failure(certificate, error, SETTINGS, NOW)
    return certificate


@pytest.mark.parametrize(
    ("error", "times", "step", "pause_s"),
    [
        (REFUSAL, 1, OrderStep.PLACE, 60),
        (REFUSAL, 4, OrderStep.PLACE, 480),
        (REFUSAL, 100, OrderStep.PLACE, 6 * 3600),
        (AcmeError("down"), 1, OrderStep.CONTINUE, 5),
        (AcmeError("down"), 100, OrderStep.CONTINUE, 1800),
        (AcmeError("limit", retry_after_s=9000), 1, OrderStep.CONTINUE, 9000),
        (AcmeError("limit", retry_after_s=1e12), 1, OrderStep.CONTINUE, 7 * 24 * 3600),
    ],
)
def test_failures_back_off_and_only_refusals_end_the_order(error, times, step, pause_s):
    assert plan_next_step(after_failures(error, times), SETTINGS, NOW) == (step, NOW + pause_s * S)


@pytest.mark.parametrize("between", [AcmeError("badNonce"), AcmeError("limit", retry_after_s=700)])
def test_outage_between_refusals_does_not_reset_their_back_off(between):
    certificate, now, refusals = ORDERED, NOW, 0
    while now < NOW + 10 * DAY:
        for error in (REFUSAL, between):
            certificate = with_failure(certificate, error, SETTINGS, now)
            _, now = plan_next_step(certificate, SETTINGS, NOW)
        refusals += 1

    assert certificate.failure.count == refusals < 50


def test_outage_after_refusals_keeps_the_order_and_has_its_own_back_off():
    now, pauses_s = NOW + DAY, []
    certificate = replace(after_failures(REFUSAL, 20), order=replace(ORDER, placed_ns=now))
    for _ in range(12):
        certificate = with_failure(certificate, AcmeError("down"), SETTINGS, now)
        step, due = plan_next_step(certificate, SETTINGS, NOW)
        assert step is OrderStep.CONTINUE
        pauses_s.append((due - now) // S)
        now = due

    assert pauses_s == [5, 5, 10, 20, 40, 80, 160, 320, 640, 1280, 1800, 1800]


def test_changed_service_shortens_a_back_off_but_not_retry_after():
    limited = after_failures(AcmeError("limit", retry_after_s=9000), 9)

    assert plan_next_step(after_failures(REFUSAL, 9), SETTINGS, NOW + 1) == (
        OrderStep.PLACE,
        NOW + 60 * S,
    )
    assert plan_next_step(limited, SETTINGS, NOW + 1) == (OrderStep.CONTINUE, NOW + 9000 * S)


@pytest.mark.parametrize("certificate", [after_failures(REFUSAL, 9), ORDERED, ISSUED], ids=range(3))
def test_new_directory_gets_an_order_at_once(certificate):
    assert plan_next_step(certificate, AcmeSettings(directory="https://b.test"), NOW) == (
        OrderStep.PLACE,
        0,
    )


@pytest.mark.parametrize(
    ("advised", "expected"),
    [
        (None, NOW + 60 * DAY),
        (NOW + 70 * DAY, NOW + 70 * DAY),
        (NOW - DAY, NOW + DAY // 24),
        (NOW + 900 * DAY, NOW + 81 * DAY),
    ],
)
def test_renewal_time_follows_ari_within_bounds(advised, expected):
    assert with_renewal_info(ISSUED, RenewalInfo(advised), NOW).issued.renew_ns == expected


def test_chain_for_another_key_or_name_is_a_refusal():
    with pytest.raises(AcmeError, match="does not match"):
        with_chain(ORDERED, make_certificate("a.test").chain, NOW)
    with pytest.raises(AcmeError, match="a different name"):
        with_chain(replace(ORDERED, host="b.test"), KEY_PAIR.chain, NOW)


def test_reason_is_one_short_line():
    assert str(AcmeError("a\n\x1b[2J" + "b" * 9999)) == "a [2J" + "b" * 494 + "..."


def test_repr_hides_keys():
    assert "PRIVATE" not in repr([ORDERED, ISSUED])


def test_certificate_that_has_expired_while_the_cluster_was_off_is_ordered_at_once():
    now = NOW + 365 * DAY
    assert plan_next_step(ISSUED, SETTINGS, NOW)[0] is OrderStep.FETCH_RENEWAL_INFO

    # For an expired certificate, the client returns its expiry without asking the CA.
    informed = with_renewal_info(ISSUED, RenewalInfo(ISSUED.issued.not_after_ns), now)

    step, due_ns = plan_next_step(informed, SETTINGS, NOW)
    assert step is OrderStep.PLACE
    assert due_ns <= now
