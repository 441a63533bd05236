"""A health path becomes a request to the port that the service's clients use."""

import pytest

from agent.executor.core.health_path import build_health_check
from skep.api.labels.table.services import HEALTH
from skep.api.types.cluster.assignments import AssignedTask
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.containers import HealthConfig

ROUTE = {"skep.http.port": "3000", "skep.http.host": "shop.test"}


def build(path="/up", labels=None, published=(), own=None):
    labels, ports = (
        {HEALTH.name: path, **(labels or {})},
        [PortConfig(TargetPort=n) for n in published],
    )
    return build_health_check(AssignedTask(ID="1", ServiceLabels=labels, Ports=ports), own)


@pytest.mark.parametrize(
    ("path", "labels", "published", "target"),
    [
        ("9000/up", ROUTE, [80], "9000 shop.test /up"),
        ("/up?full=1", ROUTE, [80], "3000 shop.test /up?full=1"),
        ("/up", {}, [80], "80 localhost /up"),
        ("/up", {}, [22, 80], "0 localhost /up"),
        ("/up", {}, [], "0 localhost /up"),
    ],
)
def test_port_is_the_named_or_routed_or_only_published_one(path, labels, published, target):
    assert build(path, labels, published).Test == ["HTTP", *target.split()]


def test_own_times_apply_and_an_own_test_stays():
    disabled = HealthConfig(Test=["NONE"])

    assert build(own=HealthConfig(Retries=7)).Retries == 7
    assert build(own=disabled) == disabled


@pytest.mark.parametrize("value", ["up", "", "0/up", "65536/up", "/a b", "/a\r\nb", "http://a/up"])
def test_anything_but_a_port_and_a_path_is_refused(value):
    assert not HEALTH.accepts(value)
