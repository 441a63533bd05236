"""Request rates from the running totals of gateways."""

import math

import pytest

from manager.autoscale.core.request_rates import GatewayNodes, RequestMeter
from skep.api.types.networking.gateway import ServiceRequests

BOTH = GatewayNodes(frozenset({"a", "b"}))


def report(meter, node_id, time_s, started, instance="1", open_requests=0):
    meter.add(node_id, instance, ServiceRequests("web", started, open_requests), time_s)


def test_rate_is_the_sum_of_all_nodes_without_their_earlier_totals():
    meter = RequestMeter(0)
    for tick in range(21):
        report(meter, "a", tick / 2, 9000 + 5 * tick)
        report(meter, "b", tick / 2, 10 * tick)

    reading = meter.read(10, BOTH, 10.2)

    assert (reading.total, reading.low, reading.high) == pytest.approx((30, 30, 30))


def test_delayed_report_is_no_burst():
    meter = RequestMeter(0)
    report(meter, "a", 0, 0)
    report(meter, "a", 60, 600)

    assert meter.read(10, BOTH, 60).total == pytest.approx(10)


@pytest.mark.parametrize(("instance", "started"), [("2", 900), ("1", 3)])
def test_reset_total_counts_as_no_requests(instance, started):
    meter = RequestMeter(0)
    report(meter, "a", 9, 500)
    report(meter, "a", 10, started, instance)

    assert meter.read(10, BOTH, 12).total == 0


def test_open_request_needs_a_task_until_its_node_is_gone():
    meter = RequestMeter(0)
    report(meter, "a", 1, 1, open_requests=1)

    assert meter.read(10, BOTH, 100).low > 0
    assert meter.read(10, GatewayNodes(frozenset({"b"})), 100).high == 0


def test_rate_has_no_upper_bound_before_a_whole_window_was_measured():
    assert RequestMeter(0).read(10, BOTH, 3).high == math.inf
