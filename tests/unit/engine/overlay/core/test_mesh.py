"""The routing mesh's nftables transactions for published ports."""

from __future__ import annotations

from engine.overlay.core.mesh import MeshTable

WEB = ("tcp", 8080)


def test_new_target_adds_one_slot_and_updates_the_size() -> None:
    mesh = MeshTable("t", is_host=True)
    mesh.rebuild({WEB: {"172.18.0.3 . 80": 1}, ("udp", 53): {"172.18.0.2 . 53": 2}})

    text = mesh.update({WEB: {"172.18.0.3 . 80": 1, "172.18.0.2 . 8080": 1}})

    assert text.splitlines() == [
        "delete element inet t ports4 { tcp . 8080 }",
        "add element inet t ports4 { tcp . 8080 : goto of2v4 }",
        "add element inet t slots4 { tcp . 8080 . 1 : 172.18.0.2 . 8080 }",
    ]


def test_port_without_targets_or_unpublished_is_removed() -> None:
    mesh = MeshTable("t", is_host=False)
    mesh.rebuild({WEB: {"10.0.0.3 . 80": 1}})

    assert "delete element inet t ports4 { tcp . 8080 }" in mesh.update({WEB: {}})
    mesh.update({}, removed=[WEB])
    assert "8080" not in mesh.update({}, removed=[WEB])


def test_table_is_rebuilt_with_twice_the_chains_when_it_needs_more() -> None:
    """Chains cannot be added later. The slots stay the same."""
    mesh = MeshTable("t", is_host=True)
    mesh.rebuild({WEB: {f"172.18.0.{number} . 80": 1 for number in range(3, 11)}})

    text = mesh.update({WEB: {f"172.18.0.{number} . 80": 1 for number in range(3, 12)}})

    assert text.startswith("add table inet t\ndelete table inet t\n")
    assert "chain of16v4" in text
    assert "chain of17v4" not in text
    assert "goto of9v4" in text
    assert "tcp . 8080 . 8 : 172.18.0.11 . 80" in text
    assert "delete" not in mesh.update({WEB: {"172.18.0.3 . 80": 17}}).split("\n", 2)[2]


def test_each_ip_family_has_its_own_targets() -> None:
    mesh = MeshTable("t", is_host=True)
    mesh.rebuild({WEB: {"172.18.0.3 . 80": 1}})

    text = mesh.update({WEB: {"172.18.0.3 . 80": 1, "fd00::3 . 80": 1}})

    assert text.splitlines() == [
        "add element inet t ports6 { tcp . 8080 : goto of1v6 }",
        "add element inet t slots6 { tcp . 8080 . 0 : fd00::3 . 80 }",
    ]


def test_only_the_ingress_sandbox_masquerades_clients() -> None:
    """A local task sees the client's address."""
    assert "masquerade" in MeshTable("t", is_host=False).rebuild({})
    assert "masquerade" not in MeshTable("t", is_host=True).rebuild({})
