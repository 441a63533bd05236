"""The labels for a service's ingress policy and health port."""

from __future__ import annotations

import pytest

from manager.services.core.labels import check_service_labels
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.ingress import health_port, health_ports, is_local_only
from skep.api.labels.table.networks import INGRESS_HEALTH_PORT, INGRESS_POLICY
from skep.api.types.services import ServiceSpec


def spec(**labels: str) -> ServiceSpec:
    """Return a service with these labels: `policy` and `port`."""
    names = {"policy": INGRESS_POLICY.name, "port": INGRESS_HEALTH_PORT.name}
    return ServiceSpec(Name="web", Labels={names[key]: value for key, value in labels.items()})


def test_labels_are_parsed() -> None:
    assert is_local_only(spec(policy="local"))
    assert not is_local_only(spec(policy="cluster"))
    assert health_port(spec(port="9090")) == 9090
    assert [port.PublishedPort for port in health_ports(spec(port="9090"))] == [9090]
    assert health_ports(spec()) == []
    check_service_labels(spec(policy="local", port="9090"), [])


@pytest.mark.parametrize("port", ["0", "65536", "http", "-1", "9" * 100, "٣", " 80"])
def test_invalid_health_port_is_rejected(port: str) -> None:
    assert health_port(spec(port=port)) == 0
    with pytest.raises(InvalidSpec, match="write a port from 1 to 65535"):
        check_service_labels(spec(port=port), [])


def test_unknown_policy_is_rejected() -> None:
    """Otherwise a typo would silently hide the clients' addresses."""
    with pytest.raises(InvalidSpec, match="write cluster or local, not 'lokal'"):
        check_service_labels(spec(policy="lokal"), [])
