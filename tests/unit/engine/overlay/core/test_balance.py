"""The virtual IP table: small changes give small nftables transactions."""

from __future__ import annotations

from engine.overlay.core.balance import BalancerTable

VIP = "10.0.7.100"


def test_new_target_adds_one_slot_and_updates_the_size() -> None:
    """No rule is written if a chain for that size exists."""
    balance = BalancerTable()
    balance.rebuild({VIP: {"10.0.7.2": 1}, "10.0.7.101": {"10.0.7.8": 1, "10.0.7.9": 1}})

    text = balance.update({VIP: {"10.0.7.2": 1, "10.0.7.3": 1}})

    assert text.splitlines() == [
        "delete element inet skep-vip services4 { 10.0.7.100 }",
        "add element inet skep-vip services4 { 10.0.7.100 : goto of2v4 }",
        "add element inet skep-vip slots4 { 10.0.7.100 . 1 : 10.0.7.3 }",
    ]


def test_unchanged_service_gives_an_empty_transaction() -> None:
    balance = BalancerTable()
    balance.rebuild({VIP: {"10.0.7.2": 1}})

    assert balance.update({VIP: {"10.0.7.2": 1}}, removed=["10.0.7.200"]) == ""


def test_removed_service_deletes_all_its_elements() -> None:
    balance = BalancerTable()
    balance.rebuild({VIP: {"10.0.7.2": 1}})

    text = balance.update({}, removed=[VIP])

    assert sorted(text.splitlines()) == [
        "delete element inet skep-vip services4 { 10.0.7.100 }",
        "delete element inet skep-vip slots4 { 10.0.7.100 . 0 }",
        "delete element inet skep-vip virtual4 { 10.0.7.100 }",
    ]
    assert balance.update({}, removed=[VIP]) == ""


def test_ipv6_virtual_address_uses_the_ipv6_maps() -> None:
    balance = BalancerTable()
    balance.rebuild({})

    text = balance.update({"fd07::100": {"fd07::2": 1}})

    assert "add element inet skep-vip slots6 { fd07::100 . 0 : fd07::2 }" in text
    assert "dnat ip6 to ip6 daddr . numgen random mod 1 map @slots6" in text
