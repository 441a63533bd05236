"""The time that a task keeps running for proxies that poll."""

from __future__ import annotations

import pytest

from manager.services.core.labels import check_service_labels
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.stop_delay import get_stop_delay_ns
from skep.api.types.services import ServiceSpec

ROUTED = {"traefik.http.routers.web.rule": "Host(`web`)"}
LBSWARM = {**ROUTED, "traefik.swarm.lbswarm": "true"}


@pytest.mark.parametrize(
    ("labels", "expected_s"),
    [
        ({}, 0),
        ({"skep.http.port": "80"}, 0),
        (ROUTED, 18),
        ({"Traefik.Enable": "true"}, 18),
        ({**ROUTED, "traefik.enable": "False"}, 0),
        (LBSWARM, 0),
        ({**ROUTED, "traefik.docker.LBSwarm": "1"}, 0),
        ({**ROUTED, "traefik.swarm.lbswarm": "false"}, 18),
        ({**LBSWARM, "traefik.http.routers.web.service": "web@http"}, 18),
        ({**ROUTED, "traefik.http.routers.web.service": "api@internal"}, 0),
        ({"skep.stop-delay": "1m"}, 60),
        ({**ROUTED, "skep.stop-delay": "0"}, 0),
        ({**ROUTED, "skep.stop-delay": "soon"}, 18),
    ],
)
def test_delay_follows_the_label_or_the_poll_of_traefik(labels, expected_s):
    assert get_stop_delay_ns(ServiceSpec(Labels=labels)) == expected_s * 10**9


@pytest.mark.parametrize("text", ["", "20", "-1s", "2h", "1s" * 100])
def test_invalid_delay_is_refused_by_name(text):
    with pytest.raises(
        InvalidSpec, match=r"label skep\.stop-delay: (write a duration|.*the limit is 100)"
    ):
        check_service_labels(ServiceSpec(Labels={"skep.stop-delay": text}), [])
