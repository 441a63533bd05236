"""The choice of paths, and of the members between which probes travel."""

from __future__ import annotations

from dataclasses import replace

from engine.paths.core.routes import PathKey, ProbedNetwork, list_paths
from skep.api.types.networking.gateway import gateway_id
from skep.api.types.networking.overlay import Member, probe_partner_id

PLAIN, ENCRYPTED = PathKey("at-b", is_encrypted=False), PathKey("at-b", is_encrypted=True)


def network(
    id_: str, members: dict[str, str], mtu: int = 1450, *, is_encrypted: bool = False
) -> ProbedNetwork:
    """Return a network. A member's id starts with its node's, and ends in "task" for a target."""
    return ProbedNetwork(
        id=id_,
        port=4789,
        mtu=mtu,
        is_encrypted=is_encrypted,
        members={
            name: Member(
                id=name, addresses=(address,), node_id=name[0], node_address=f"at-{name[0]}"
            )
            for name, address in members.items()
        },
        target_ids={name for name in members if name.endswith("task")},
    )


def list_routes(*networks: ProbedNetwork) -> dict[PathKey, list[tuple[str, str]]]:
    return {
        key: [(route.source[0], route.responder[0]) for route in spec.routes]
        for key, spec in list_paths("a", networks).items()
    }


APP = {"a-task": "10.1.0.1", "b-task": "10.1.0.2"}
INGRESS = {"a": "10.0.0.1", probe_partner_id("b"): "10.0.0.2"}


def test_ingress_sandboxes_come_before_tasks() -> None:
    routes = list_routes(network("app", APP), network("ingress", INGRESS))

    assert routes == {PLAIN: [("10.0.0.1", "10.0.0.2"), ("10.1.0.1", "10.1.0.2")]}


def test_network_with_the_largest_mtu_comes_first() -> None:
    routes = list_routes(network("ingress", INGRESS), network("app", APP, 8950))

    assert routes[PLAIN][0] == ("10.1.0.1", "10.1.0.2")


def test_encrypted_networks_are_a_path_of_their_own() -> None:
    routes = list_routes(network("app", APP, is_encrypted=True), network("ingress", INGRESS))

    assert routes == {PLAIN: [("10.0.0.1", "10.0.0.2")], ENCRYPTED: [("10.1.0.1", "10.1.0.2")]}


def test_node_without_targets_is_probed_only_as_a_partner() -> None:
    """It would not know this node's address."""
    members = {"a": "10.0.0.1", "b": "10.0.0.2", "c": "10.0.0.3", "c-starting": "10.0.0.4"}

    paths = list_paths("a", [network("ingress", members | INGRESS)])

    assert {key: spec.is_in_use for key, spec in paths.items()} == {PLAIN: False}


def test_gateway_is_the_source_on_a_node_without_tasks() -> None:
    members = {gateway_id("a"): "10.1.0.9", "b-task": "10.1.0.2"}

    assert list_routes(network("app", members)) == {PLAIN: [("10.1.0.9", "10.1.0.2")]}


def test_machine_behind_a_router_may_share_its_address_with_another_node() -> None:
    members = {**APP, "c-task": "10.1.0.3", "d-task": "10.1.0.4"}
    direct = {"a": "192.168.1.5", "b": "192.168.1.5", "c": "192.0.2.3", "d": "192.0.2.4"}

    paths = list_paths("a", [replace(network("app", members), direct_addresses=direct)])

    assert [(spec.direct_address, spec.has_own_address) for spec in paths.values()] == [
        ("192.168.1.5", False),
        ("192.0.2.3", True),
        ("192.0.2.4", True),
    ]
