"""Service discovery: DNS entries of services and tasks, and the targets of virtual IPs."""

from __future__ import annotations

from engine.networks.core.dns import DnsEntry
from engine.overlay.core.discovery import build_service_entries, targets_by_address
from skep.api.types.networking.overlay import Member, OverlayService

MEMBERS = {
    "t1": Member(id="t1", names=("web.1.t1",), addresses=("10.0.7.2", "fd07::2")),
    "t2": Member(id="t2", names=("web.2.t2",), addresses=("10.0.7.3",)),
}


def test_virtual_ip_is_balanced_over_tasks_of_its_family() -> None:
    """Unknown tasks, and tasks without an address of that family, are skipped."""
    service = OverlayService(
        id="web",
        names=("web",),
        addresses=("10.0.7.9", "fd07::9"),
        targets={"t1": 1, "t2": 2, "t3": 1},
    )

    assert targets_by_address(service, MEMBERS) == {
        "10.0.7.9": {"10.0.7.2": 1, "10.0.7.3": 2},
        "fd07::9": {"fd07::2": 1},
    }


def test_dns_entries_in_vip_and_dnsrr_mode() -> None:
    """`tasks.<service>` exists in both. The name itself gives the virtual IP, or the tasks."""
    virtual = OverlayService(
        id="web", names=("web", "w"), addresses=("10.0.7.9",), targets={"t2": 1}
    )
    dnsrr = OverlayService(id="web", names=("web",), targets={"t2": 1})

    assert build_service_entries("s", virtual, MEMBERS) == {
        "service/s": DnsEntry(("web", "w"), "10.0.7.9"),
        "service/s/t2": DnsEntry(("tasks.web", "tasks.w"), "10.0.7.3", has_ptr_record=False),
    }
    assert build_service_entries("s", dnsrr, MEMBERS) == {
        "service/s/t2": DnsEntry(("tasks.web", "web"), "10.0.7.3", has_ptr_record=False)
    }
