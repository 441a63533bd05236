"""An update of the swarm without labels leaves the TLS port open."""

from manager.state.objects.cluster import Cluster
from manager.swarm.core.kept_labels import keep_omitted_labels
from skep.api.types.swarm import SwarmSpec

TLS = {"skep.tls": "on", "skep.tls.port": "8443", "skep.tls.names": "api.example.com"}


def make_cluster(labels):
    return Cluster(id="c", spec=SwarmSpec(Labels=labels))


def test_update_keeps_the_labels_of_an_open_port_and_no_others():
    cluster = make_cluster(TLS | {"team": "a", "skep.tlsx": "1"})

    assert keep_omitted_labels({"site": "b"}, cluster) == TLS | {"site": "b"}


def test_named_label_closes_the_port():
    assert keep_omitted_labels({"skep.tls": "off"}, make_cluster(TLS))["skep.tls"] == "off"


def test_labels_of_a_closed_port_can_be_removed():
    assert keep_omitted_labels({}, make_cluster(TLS | {"skep.tls": "off"})) == {}
