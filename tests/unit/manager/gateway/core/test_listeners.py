"""The swarm's labels `skep.gateway.…` are validated, and reach the routes that have host names."""

import pytest
from msgspec.structs import replace

from manager.gateway.core.listeners import iter_default_host_problems
from manager.state.refs import get_cluster
from skep.api.cluster_errors import InvalidSpec
from skep.api.errors import InvalidArgument
from skep.api.labels.check import check_labels
from skep.api.labels.row import LabelScope
from skep.api.types.networking.gateway import ListenerSettings
from tests.unit.manager.dispatcher.overlay_harness import on_net, overlay_harness


async def label_swarm(harness, **values):
    def change(tx):
        cluster = get_cluster(tx.clusters)
        labels = {f"skep.gateway.{key.replace('_', '-')}": text for key, text in values.items()}
        tx.clusters.update(replace(cluster, spec=replace(cluster.spec, Labels=labels)))

    await harness.cluster.store.update(change)


def list_settings(harness):
    networks = harness.views["w1"].networks.values()
    return [s.http.listener for _, services in networks for s in services.values() if s.http]


async def test_changed_label_reaches_the_nodes_and_a_missing_default_host_is_named():
    labels = {"skep.http.port": "80", "skep.http.host": "a.test"}
    async with overlay_harness() as harness:
        await harness.cluster.create(replace(on_net(2), Labels=labels))
        await harness.cluster.settle(lambda: list_settings(harness) == [ListenerSettings()])

        await label_swarm(
            harness, proxy_protocol="10.1.2.3/24", default_host="A.test", health_path="/up"
        )

        expected = ListenerSettings(
            balancers=("10.1.2.0/24",), default_host="a.test", health_path="/up"
        )
        await harness.cluster.settle(lambda: list_settings(harness) == [expected])
        assert list(iter_default_host_problems(harness.cluster.store.view())) == []
        await label_swarm(harness, default_host="b.test")
        (problem,) = iter_default_host_problems(harness.cluster.store.view())
        assert "no service has the name" in problem


@pytest.mark.parametrize(
    ("name", "text"),
    [
        *(("proxy-protocol", text) for text in ("true", "0.0.0.0/0", "::/0", "10.0.0.1\nhelp")),
        *(("default-host", text) for text in ("*", "*.a.test", "a.test/x", "a.test:80", "a,b")),
        *(("health-path", text) for text in ("up", "/a b", "/../x", "/%[src]", "/up\n/x")),
        ("https-port", "0"),
    ],
)
def test_invalid_value_is_refused_by_name(name, text):
    with pytest.raises(InvalidSpec, match=f"label skep.gateway.{name}: "):
        check_labels({f"skep.gateway.{name}": text}, LabelScope.SWARM)


@pytest.mark.parametrize(
    "labels",
    [{"skep.gateway.default-host": "a.test"}, {"skep.http.port": "80", "skep.http.host": "*"}],
)
def test_service_cannot_make_itself_the_default(labels):
    with pytest.raises(InvalidArgument, match=r"only on the swarm|not a host name"):
        check_labels(labels, LabelScope.SERVICE)
