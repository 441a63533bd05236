"""Counting the inbound connections that a container should finish before it stops."""

from __future__ import annotations

from agent.executor.core.connections import InboundConnections, count_inbound

HEAD = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout"


def table(*rows: tuple[str, str, str]) -> str:
    """Return a list of connections: local port, state and inode."""
    lines = [
        f"   {number}: 0200000A:{port} 0300000A:C001 {state} 00000000:00000000 00:00000000 "
        f"00000000     0        0 {inode} 1 00000000a7fc9b48 100 0 0 10 0"
        for number, (port, state, inode) in enumerate(rows)
    ]
    return "\n".join([HEAD, *lines]) + "\n"


def test_unaccepted_and_accepted_connections_are_counted_apart() -> None:
    """Unaccepted connections are reset when the listener closes; accepted ones are not."""
    counts = count_inbound(
        table(("0050", "0A", "77"), ("0050", "03", "0"), ("0050", "01", "0"), ("0050", "01", "78"))
    )

    assert counts == InboundConnections(waiting=2, accepted=1)


def test_outbound_and_closed_connections_do_not_count() -> None:
    counts = count_inbound(table(("0050", "0A", "77"), ("C350", "01", "79"), ("0050", "06", "0")))

    assert counts == InboundConnections()


def test_dual_stack_listener_counts_ipv4_connections() -> None:
    """Linux lists a dual-stack listener only in the IPv6 table."""
    counts = count_inbound(table(("0050", "01", "0")), table(("0050", "0A", "77")))

    assert counts == InboundConnections(waiting=1)
