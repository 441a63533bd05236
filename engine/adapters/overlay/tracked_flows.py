"""Delete tracked flows in the network namespaces where they begin or pass through."""

from __future__ import annotations

import errno
import socket
import sys
import threading
import time
from collections import OrderedDict
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from api.errors import SkepError
from engine.adapters.network.host_links import translate_errors
from engine.adapters.network.netns import enter_network
from engine.adapters.overlay.conntrack import Conntrack, TrackedFlow, conntrack
from engine.adapters.own_thread import in_own_thread
from engine.core.networks.dns import ADDRESS
from engine.core.overlay.stuck_flows import Suspects
from engine.core.overlay.syn_ack import syn_ack_packet
from engine.ports.flows import FlowKind

_NO_NAMESPACE = {errno.ENOENT, errno.EINVAL}  # EINVAL: a file, and no mount any more
_NET = Path("/proc/thread-self/net")
_COUNT = Path("/proc/sys/net/netfilter/nf_conntrack_count")
# In the kernel's notation: a hexadecimal number in the machine's byte order.
_RESOLVER = f"{int.from_bytes(socket.inet_aton(ADDRESS), sys.byteorder):08X}"
_MAX_HISTORIES = 1024


@dataclass(slots=True)
class _NamespaceHistory:
    """The result of the last check: the count of TCP retransmits, and possibly stuck streams."""

    retransmits: int = 0
    suspects: Suspects = field(default_factory=Suspects)


class KernelFlows:
    """Implements `TrackedFlows`."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._histories: OrderedDict[str, _NamespaceHistory] = OrderedDict()

    async def delete(
        self,
        namespace_paths: Sequence[str],
        targets: Collection[str],
        kinds: FlowKind,
        port: int = 0,
        *,
        by_sockets: bool = False,
    ) -> dict[str, SkepError]:
        """Delete flows to these addresses; their next packets are balanced again or refused."""
        return await self._run_in_namespaces(
            namespace_paths,
            lambda path: self._delete(path, targets, kinds, port, by_sockets=by_sockets),
        )

    async def reset(
        self, namespace_paths: Sequence[str], targets: Collection[str], ports: Collection[int] = ()
    ) -> dict[str, SkepError]:
        """Delete the translated flows to these addresses, and reset their clients' connections."""
        return await self._run_in_namespaces(namespace_paths, lambda _: _reset(targets, ports))

    async def _run_in_namespaces(
        self, paths: Sequence[str], action: Callable[[str], None]
    ) -> dict[str, SkepError]:
        """Run an action in each namespace that has flows; return the errors by namespace."""

        def work() -> dict[str, SkepError]:
            failed: dict[str, SkepError] = {}
            with self._lock:
                for path in paths:
                    try:
                        with translate_errors("delete tracked flows"):
                            if self._enter(path) and _is_any_tracked():
                                action(path)
                    except SkepError as error:
                        failed[path] = error
            return failed

        return await in_own_thread(work)

    def _enter(self, path: str) -> bool:
        try:
            enter_network(Path(path))
        except OSError as error:
            if error.errno not in _NO_NAMESPACE:
                raise
            self._histories.pop(path, None)
            return False  # the sending container is gone, too
        return True

    def _delete(
        self, path: str, targets: Collection[str], kinds: FlowKind, port: int, *, by_sockets: bool
    ) -> None:
        history = self._histories.pop(path, _NamespaceHistory())
        self._histories[path] = history
        while len(self._histories) > _MAX_HISTORIES:
            self._histories.popitem(last=False)
        if by_sockets:
            kinds &= _possible_kinds(history)
        if not kinds:
            return
        only_datagrams = kinds is FlowKind.DATAGRAMS
        with conntrack() as table:
            protocol = socket.IPPROTO_UDP if only_datagrams else 0
            _delete_due(table, [*table.flows(targets, port, protocol=protocol)], kinds, history)


def _reset(targets: Collection[str], ports: Collection[int]) -> None:
    with conntrack() as table:
        for flow in [*table.flows(targets)]:
            client, server = flow.endpoints()
            if flow.is_translated and (not ports or server[1] in ports):
                table.delete(flow)
                if flow.is_established:
                    _provoke_reset(flow.family, server, client)


def _provoke_reset(family: int, server: tuple[bytes, int], client: tuple[bytes, int]) -> None:
    """Make a client send a segment, which is refused. Otherwise it learns at its next use."""
    with suppress(OSError), socket.socket(family, socket.SOCK_RAW, socket.IPPROTO_RAW) as raw:
        raw.sendto(
            syn_ack_packet(server, client),
            socket.MSG_DONTWAIT,
            (socket.inet_ntop(family, client[0]), 0),
        )


def _is_any_tracked() -> bool:
    with suppress(FileNotFoundError):
        return int(_COUNT.read_text()) > 0
    return False


def _possible_kinds(history: _NamespaceHistory) -> FlowKind:
    """Return the kinds of flows that the namespace can have, judging by its sockets.

    Listing flows takes as long as the whole kernel table is large (9 ms at its usual size),
    whatever the namespace. Reading the datagram sockets and the count of retransmits costs
    almost nothing.
    """
    kinds = FlowKind(0)
    if _may_send_datagrams():
        kinds |= FlowKind.DATAGRAMS
    before, history.retransmits = history.retransmits, _count_retransmits()
    if history.suspects or history.retransmits != before:
        kinds |= FlowKind.UNANSWERED | FlowKind.STUCK | FlowKind.STREAMS
    return kinds


def _may_send_datagrams() -> bool:
    """Return whether the thread's namespace has a datagram socket other than the resolver's."""
    for name in ("udp", "udp6"):
        with suppress(FileNotFoundError), (_NET / name).open() as table:
            next(table)
            if any(line.split()[1].partition(":")[0] != _RESOLVER for line in table):
                return True
    return False


def _count_retransmits() -> int:
    """Return the total of retransmitted TCP segments in the thread's namespace."""
    names, values = (
        line.split() for line in (_NET / "snmp").read_text().splitlines() if line.startswith("Tcp:")
    )
    return int(values[names.index("RetransSegs")])


def _delete_due(
    table: Conntrack, flows: Sequence[TrackedFlow], kinds: FlowKind, history: _NamespaceHistory
) -> None:
    now_s = time.monotonic()
    history.suspects.forget_old(now_s)
    for flow in flows:
        if _is_due(flow, kinds, history.suspects, now_s):
            table.delete(flow)
            history.suspects.clear(flow.origin)


def _is_due(flow: TrackedFlow, kinds: FlowKind, suspects: Suspects, now_s: float) -> bool:
    if flow.protocol == socket.IPPROTO_UDP:
        return FlowKind.DATAGRAMS in kinds
    if not flow.is_translated:
        return False
    if FlowKind.STREAMS in kinds or (FlowKind.UNANSWERED in kinds and not flow.is_answered):
        return True
    return FlowKind.STUCK in kinds and suspects.is_stuck(
        flow.origin, is_answered=flow.is_answered, unacked_s=flow.unacked_s, now_s=now_s
    )
