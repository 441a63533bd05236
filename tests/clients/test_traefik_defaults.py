"""Updates behind a Traefik with its default poll of 15 s, and without any label for that."""

from __future__ import annotations

from tests.integration.cluster.proxies import needs_traefik, run_updates, swarm_with_traefik


@needs_traefik
def test_no_request_fails_in_an_update_and_a_side_at_zero_gets_none() -> None:
    with swarm_with_traefik() as hosts:
        run_updates(hosts[0], {})
