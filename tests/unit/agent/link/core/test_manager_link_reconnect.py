"""The pace of an agent's pings, and of its attempts to register."""

from __future__ import annotations

import math

import pytest

from agent.link.core.manager_link import RegistrationFailure, choose_backoff, get_ping_interval_s
from manager.overload.core.cluster_size import get_reconnect_window_s


@pytest.mark.parametrize(
    ("failure", "outage_s", "heartbeat_s", "window_s", "expected_s"),
    [
        (RegistrationFailure.UNREACHABLE, 86_400, 5, 0, 1),
        (RegistrationFailure.NOT_REGISTERED, 10, 5, 0, 1),
        (RegistrationFailure.NOT_REGISTERED, 200, 60, 0, 1),
        (RegistrationFailure.NOT_REGISTERED, 200, 5, 0, 8),
        (RegistrationFailure.NOT_REGISTERED, math.inf, 0, 0, 8),
        (RegistrationFailure.REFUSED, 1, 5, 0, 8),
        (RegistrationFailure.UNREACHABLE, 1, 8, 10, 8),
    ],
)
def test_longest_delay(
    failure: RegistrationFailure,
    outage_s: float,
    heartbeat_s: float,
    window_s: float,
    expected_s: float,
) -> None:
    assert choose_backoff(failure, outage_s, heartbeat_s, window_s).max_s == expected_s


@pytest.mark.parametrize("node_count", [127, 255, 511, 1023, 5000, 10_000])
def test_pings_for_the_leader_do_not_grow_with_the_cluster(node_count: int) -> None:
    assert node_count / get_ping_interval_s(get_reconnect_window_s(node_count)) <= 400
