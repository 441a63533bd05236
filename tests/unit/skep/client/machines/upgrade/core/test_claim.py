"""The claim of an upgrade in the swarm's spec."""

import pytest

from skep.api.errors import Conflict
from skep.client.machines.upgrade.core.claim import (
    CLAIM_LABEL,
    LONG_HEARTBEAT_NS,
    add_claim,
    read_claim,
    remove_claim,
)


def with_period(spec, period_ns):
    return {"Labels": {}, **spec, "Dispatcher": {"HeartbeatPeriod": period_ns}}


@pytest.mark.parametrize("period_ns", [5, LONG_HEARTBEAT_NS, 2 * LONG_HEARTBEAT_NS])
def test_period_is_never_shortened_and_returns_after_several_claims(period_ns):
    spec = with_period({}, period_ns)

    claimed = add_claim(add_claim(spec, "a", "first"), "b", "second")

    assert claimed["Dispatcher"]["HeartbeatPeriod"] == max(period_ns, LONG_HEARTBEAT_NS)
    assert remove_claim(claimed) == spec


def test_period_that_the_user_sets_meanwhile_stays():
    changed = with_period(add_claim(with_period({}, 5), "a", "first"), 7)

    assert remove_claim(changed) == with_period({}, 7)


def test_damaged_label_is_reported_and_an_empty_one_is_no_claim():
    assert read_claim({"Labels": {CLAIM_LABEL: ""}}) is None
    with pytest.raises(Conflict, match="is damaged"):
        read_claim({"Labels": {CLAIM_LABEL: "yes"}})
