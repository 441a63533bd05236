"""Updates of overlay networks on the wire, where nodes and managers of other releases read them."""

from __future__ import annotations

import msgspec
import pytest

from protos.overlay import attachment_from_wire, attachment_to_wire, from_wire, to_wire
from protos.skep.v1 import dispatcher_pb2
from protos.skep.v1 import overlay_pb2 as wire
from skep.api.errors import Unsupported
from skep.api.types.cluster_networks import ClusterNetwork, PortConfig
from skep.api.types.networking.gateway import HttpRoute
from skep.api.types.networking.http_options import HttpOptions
from skep.api.types.networking.overlay import (
    AttachmentAddresses,
    Member,
    NetworkUpdate,
    OverlayGroup,
    OverlayKey,
    OverlayService,
    OverlayUpdate,
    TargetsChange,
)
from skep.api.wire_version import VERSION

NETWORK = ClusterNetwork(ID="net")
UPDATE = OverlayUpdate(
    is_complete=True,
    networks=(
        NetworkUpdate(
            network_id="net",
            network=NETWORK,
            members=(
                Member(
                    id="t1",
                    names=("web.1.t1",),
                    addresses=("10.0.7.2", "fd07::2"),
                    node_id="n1",
                    node_address="192.0.2.1",
                ),
            ),
            removed_members=("t0",),
            services=(
                OverlayService(
                    id="s",
                    names=("web", "www"),
                    addresses=("10.0.7.100",),
                    targets={"t1": 2},
                    ports=(PortConfig(Protocol="udp", PublishedPort=53, TargetPort=5353),),
                    is_local_only=True,
                    health_port=30000,
                ),
            ),
            removed_services=("s0",),
            targets=(
                TargetsChange(
                    service_id="s1", targets={"t1": 1}, removed=("t0",), canaries=("t1",)
                ),
            ),
        ),
        NetworkUpdate(network_id="old", is_gone=True),
    ),
    keys=(OverlayKey(7, b"secret"),),
    sequence=9,
)
MESSAGE = wire.OverlayMessage(
    complete=True,
    networks=[
        wire.NetworkChange(
            network_id="net",
            complete=True,
            network=dispatcher_pb2.ApiValue(version=1, msgpack=msgspec.msgpack.encode(NETWORK)),
            members=[
                wire.Member(
                    id="t1",
                    names=["web.1.t1"],
                    addresses=["10.0.7.2", "fd07::2"],
                    node_id="n1",
                    node_address="192.0.2.1",
                )
            ],
            removed_members=["t0"],
            services=[
                wire.ServiceEndpoint(
                    id="s",
                    names=["web", "www"],
                    addresses=["10.0.7.100"],
                    targets=[wire.Target(member_id="t1", weight=2)],
                    ports=[wire.Port(protocol="udp", published=53, target=5353)],
                    local_only=True,
                    health_port=30000,
                )
            ],
            removed_services=["s0"],
            targets=[
                wire.TargetsChange(
                    service_id="s1",
                    targets=[wire.Target(member_id="t1", weight=1)],
                    removed=["t0"],
                    canaries=["t1"],
                )
            ],
        ),
        wire.NetworkChange(network_id="old", gone=True),
    ],
    keys=wire.NetworkKeys(keys=[wire.NetworkKey(secret=b"secret", lamport_time=7)]),
    sequence=9,
)


def test_update_wire_format_is_stable() -> None:
    assert to_wire(UPDATE) == MESSAGE
    assert from_wire(MESSAGE) == UPDATE


def test_unchanged_keys_differ_from_empty_keys() -> None:
    """A node that has left its encrypted networks forgets its keys."""
    for keys in (None, ()):
        assert keys == from_wire(to_wire(OverlayUpdate(keys=keys))).keys


def test_port_protocol_defaults_to_tcp() -> None:
    """A stored service may have ports without a protocol."""
    service = OverlayService(id="s", names=("web",), ports=(PortConfig(PublishedPort=80),))
    update = OverlayUpdate(networks=(NetworkUpdate(network_id="net", services=(service,)),))

    (decoded,) = from_wire(to_wire(update)).networks[0].services

    assert [port.Protocol for port in decoded.ports] == ["tcp"]


def test_attachment_round_trip() -> None:
    attachment = AttachmentAddresses(NETWORK, ("10.0.7.2/24",))

    assert attachment == attachment_from_wire(attachment_to_wire(attachment))


def test_a_network_of_a_newer_version_is_refused() -> None:
    """Its newer fields would be lost."""
    newer = attachment_to_wire(AttachmentAddresses(NETWORK, ()))
    newer.network.version = VERSION + 1

    with pytest.raises(Unsupported, match="upgrade it"):
        attachment_from_wire(newer)


def test_node_that_cannot_read_a_guard_gets_neither_the_route_nor_its_ports() -> None:
    other, limited, plain = (
        PortConfig(Protocol="tcp", PublishedPort=published, TargetPort=target)
        for published, target in ((2222, 22), (8080, 80), (8081, 81))
    )
    service = OverlayService(
        id="s",
        names=("web",),
        ports=(other, limited, plain),
        port_subnets={("tcp", 8080): ("10.0.0.0/8",)},
        http=HttpRoute(port=80, extra_ports=(81,), options=HttpOptions(allowed_subnets=())),
    )
    update = OverlayUpdate(networks=(NetworkUpdate(network_id="n", services=(service,)),))

    message = to_wire(update)

    assert from_wire(message) == update
    (sent,) = message.networks[0].services
    assert (sent.http, [port.published for port in (*sent.ports, *sent.limited_ports)]) == (
        b"",
        [2222],
    )
    sent.guarded_http = b"unreadable"
    assert from_wire(message).networks[0].services[0].ports == (other,)


@pytest.mark.parametrize(("primary_id", "expected"), [("t2", {"t2": 1}), ("", {})])
def test_older_node_sees_only_a_groups_primary(primary_id, expected) -> None:
    group = OverlayGroup(("t1", "t2", "t3"), primary_id)
    service = OverlayService(id="s", names=("db",), targets={"t1": 1, "t2": 1}, group=group)
    update = OverlayUpdate(networks=(NetworkUpdate(network_id="net", services=(service,)),))
    message = to_wire(update)
    assert from_wire(message) == update

    message.networks[0].services[0].ClearField("group")

    assert from_wire(message).networks[0].services[0].targets == expected
