"""The settings that autoscaling adds to a service's route."""

from contextlib import closing

import pytest

from tests.stateful.gateway import routes_of
from tests.unit.manager.autoscale.simulation import ROUTE, Simulation, stack_spec


@pytest.mark.parametrize(
    ("autoscale", "expected"),
    [
        ({}, (False, False)),
        ({"max": 3, "cpu": "50%"}, (False, False)),
        ({"max": 3, "requests": 10}, (True, False)),
        ({"max": 3, "requests": 10, "min": 0}, (True, True)),
        ({"max": 3, "requests": 10, "min": 0, "paused": "true"}, (True, False)),
    ],
)
def test_gateway_counts_and_delays_requests_only_if_the_policy_needs_it(autoscale, expected):
    sim = Simulation()
    with closing(sim.cluster):
        sim.deploy(stack_spec(autoscale, ROUTE))
        sim.run(1)

        (service,) = routes_of(sim.cluster.agents["w1"])
        assert (service.http.is_counted, service.http.waits_for_task) == expected
