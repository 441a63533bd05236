"""Updates behind Traefik with its default poll interval of 15 s, and no stop delay label."""

from __future__ import annotations

from tests.integration.cluster.proxies import needs_traefik, run_updates, swarm_with_traefik


@needs_traefik
def test_no_request_fails_in_an_update_and_zero_weight_gets_no_traffic() -> None:
    with swarm_with_traefik() as hosts:
        run_updates(hosts[0], {})
