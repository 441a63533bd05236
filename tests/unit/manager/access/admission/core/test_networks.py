"""The creation and removal of the swarm's networks."""

import pytest

from manager.networks.operations import remove_network
from tests.unit.manager.access.admission.harness import refused


def test_network_belongs_to_its_scope(teams):
    teams.add_network("alice", "backend", Attachable=True, Internal=True, Options={"encrypted": ""})
    assert teams.view.networks.find(name="backend").owner == "shop"
    with refused("bob lacks the right 'delete network' on backend"):
        teams.call(remove_network(teams.env_of("bob"), "backend"))
    teams.call(remove_network(teams.env_of("alice"), "backend"))


@pytest.mark.parametrize(
    ("name", "fields", "reason"),
    [
        ("net", {"IPAM": {"Config": [{"Subnet": "192.168.1.0/24"}]}}, "host-networking"),
        (
            "net",
            {"Options": {"com.docker.network.driver.overlay.vxlanid_list": "77"}},
            "role admin",
        ),
        ("net", {"Options": {"skep.overlay.port": "53"}}, "role admin"),
        ("net", {"Labels": {"com.docker.swarm.owner": "blog"}}, "role admin"),
        ("net", {"Driver": "macvlan"}, "host-networking"),
        ("net", {"Driver": "fabric", "Scope": "swarm"}, "role admin"),
        ("net", {"Driver": "bridge", "IPAM": {"Driver": "leases"}}, "role admin"),
        ("net", {"Driver": "bridge", "ConfigFrom": {"Network": "conf"}}, "role admin"),
        ("host", {}, "role admin"),
        ("proxy", {}, "a scope lists proxy"),
        ("Proxy", {}, "a scope lists Proxy"),
        ("blog_default", {}, "'create network' in the stack blog"),
    ],
)
def test_unsafe_network_is_refused(teams, name, fields, reason):
    with refused(reason):
        teams.add_network("alice", name, **fields)


def test_ingress_network_is_for_administrators(teams):
    with refused("role admin"):
        teams.call(remove_network(teams.env_of("carol"), "ingress"))
    teams.call(remove_network(teams.env, "ingress"))
    with refused("role admin.*Ingress"):
        teams.add_network("erin", "shop_mesh", Ingress=True)
