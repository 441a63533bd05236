"""The anti-spoofing table of an overlay network."""

from __future__ import annotations

from engine.overlay.core.source_filter import PermittedSource, SourceFilter, derive_link_local

MAC = "02:42:0a:00:07:02"
A = PermittedSource(MAC, ("10.0.7.2", "fd07::2"))


def test_change_touches_only_changed_links() -> None:
    source_filter = SourceFilter(["10.0.7.0/24", "fd07::/64"])
    source_filter.rebuild({"veth1": A})

    assert source_filter.update({"veth1": A}) == ""
    assert source_filter.update(
        {"veth1": A, "veth2": PermittedSource("02:42:0a:00:07:03", ("10.0.7.3",))}
    ) == ('add element bridge skep-sources own4 { "veth2" . 02:42:0a:00:07:03 . 10.0.7.3 }')
    removal = source_filter.update({})
    assert removal.count("delete element") == 3
    assert removal.count(MAC) == 3
    assert "add" not in removal


def test_link_with_new_address_loses_the_old_one() -> None:
    source_filter = SourceFilter(["10.0.7.0/24"])
    source_filter.rebuild({"veth1": PermittedSource(MAC, ("10.0.7.2",))})

    text = source_filter.update({"veth1": PermittedSource("02:42:0a:00:07:04", ("10.0.7.4",))})

    assert text.splitlines() == [
        f'delete element bridge skep-sources own4 {{ "veth1" . {MAC} . 10.0.7.2 }}',
        'add element bridge skep-sources own4 { "veth1" . 02:42:0a:00:07:04 . 10.0.7.4 }',
    ]


def test_sources_outside_the_subnets_are_accepted() -> None:
    """A container may be a router, and a family without a subnet has no address to spoof."""
    both = SourceFilter(["10.0.7.0/24", "10.0.9.0/24", "fd07::/64"]).rebuild({})
    ipv6_only = SourceFilter(["fd07::/64"]).rebuild({})

    assert "ip saddr != { 10.0.7.0/24, 10.0.9.0/24 } accept" in both
    assert "arp saddr ip != { 10.0.7.0/24, 10.0.9.0/24 } accept" in both
    assert "ip6 saddr != { fd07::/64, fe80::/10 } accept" in both
    assert "meta protocol ip accept" in ipv6_only


def test_differences_show_readable_addresses() -> None:
    """The output of nft has small numbers in decimal."""
    source_filter = SourceFilter(["10.0.7.0/24", "fd07::/64"])
    source_filter.rebuild({"veth1": PermittedSource(MAC, ("fd07::2",))})
    link_local = derive_link_local(MAC)

    assert link_local == "fe80::42:aff:fe00:702"
    assert source_filter.diff(
        [f"own6 veth1 . {MAC} . fd07::2", f"own6 veth1 . {MAC} . {link_local}"]
    ) == [
        "claims6 veth1 . fd07::2 is missing",
        f"claims6 veth1 . {link_local} is missing",
    ]
    assert "claims6 veth9 . ::1 is unexpected" in source_filter.diff(["claims6 veth9 . 1"])
