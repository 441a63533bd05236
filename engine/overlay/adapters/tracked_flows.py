"""Delete conntrack entries (flows) in the namespaces of client containers and the routing mesh."""

from __future__ import annotations

import errno
import socket
import sys
import threading
import time
from collections import OrderedDict
from collections.abc import Callable, Collection, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field
from pathlib import Path

from engine.adapters.own_thread import run_in_new_thread
from engine.networks.adapters.host_links import translate_errors
from engine.networks.adapters.netns import enter_network
from engine.networks.core.dns import ADDRESS
from engine.networks.ports.flows import FlowKind
from engine.overlay.adapters.conntrack import Conntrack, TrackedFlow
from engine.overlay.core.stuck_flows import StuckFlowDetector, build_syn_ack
from skep.api.errors import SkepError

_NO_NAMESPACE_ERRNOS = {errno.ENOENT, errno.EINVAL}  # EINVAL: the file is no longer a mount point
_PROC_NET = Path("/proc/thread-self/net")
_CONNTRACK_COUNT_FILE = Path("/proc/sys/net/netfilter/nf_conntrack_count")
# The embedded DNS server's address as /proc/net/udp prints it: hex, in native byte order.
_RESOLVER_HEX = f"{int.from_bytes(socket.inet_aton(ADDRESS), sys.byteorder):08X}"
_MAX_NAMESPACES = 1024


@dataclass(slots=True)
class _NamespaceState:
    """The results of the last check of a namespace.

    retransmits:  the number of retransmitted TCP segments.
    detector:     tracks the flows that may be stuck because their target is not responding.
    """

    retransmits: int = 0
    detector: StuckFlowDetector = field(default_factory=StuckFlowDetector)


class KernelFlows:
    """Implements `TrackedFlows`."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._states: OrderedDict[str, _NamespaceState] = OrderedDict()

    async def delete(
        self,
        namespace_paths: Sequence[str],
        targets: Collection[str],
        kinds: FlowKind,
        port: int = 0,
        *,
        skip_idle: bool = False,
    ) -> dict[str, SkepError]:
        """Delete flows to these addresses; their next packets are rebalanced or refused.

        With `skip_idle`, a namespace is skipped if its socket state shows no sign of such flows.
        """
        return await self._run_in_namespaces(
            namespace_paths,
            lambda path: self._delete(path, targets, kinds, port, skip_idle=skip_idle),
        )

    async def reset(
        self, namespace_paths: Sequence[str], targets: Collection[str], ports: Collection[int] = ()
    ) -> dict[str, SkepError]:
        """Delete the DNATed flows to these addresses, and reset the clients' TCP connections."""
        return await self._run_in_namespaces(namespace_paths, lambda _: _reset(targets, ports))

    async def _run_in_namespaces(
        self, paths: Sequence[str], action: Callable[[str], None]
    ) -> dict[str, SkepError]:
        """Run an action in each namespace that has flows; return the errors by namespace."""

        def work() -> dict[str, SkepError]:
            errors: dict[str, SkepError] = {}
            with self._lock:
                for path in paths:
                    try:
                        with translate_errors("delete tracked flows"):
                            if self._enter(path) and _has_conntrack_entries():
                                action(path)
                    except SkepError as error:
                        errors[path] = error
            return errors

        return await run_in_new_thread(work)

    def _enter(self, path: str) -> bool:
        try:
            enter_network(Path(path))
        except OSError as error:
            if error.errno not in _NO_NAMESPACE_ERRNOS:
                raise
            self._states.pop(path, None)
            return False  # the namespace was removed with its container
        return True

    def _delete(
        self, path: str, targets: Collection[str], kinds: FlowKind, port: int, *, skip_idle: bool
    ) -> None:
        state = self._states.pop(path, _NamespaceState())
        self._states[path] = state
        while len(self._states) > _MAX_NAMESPACES:
            self._states.popitem(last=False)
        if skip_idle:
            kinds &= _detect_possible_kinds(state)
        if not kinds:
            return
        only_datagrams = kinds is FlowKind.DATAGRAMS
        with closing(Conntrack()) as table:
            protocol = socket.IPPROTO_UDP if only_datagrams else 0
            _delete_matching(
                table, [*table.list_flows(targets, port, protocol=protocol)], kinds, state
            )


def _reset(targets: Collection[str], ports: Collection[int]) -> None:
    with closing(Conntrack()) as table:
        for flow in [*table.list_flows(targets)]:
            client, server = flow.endpoints()
            _, server_port = server
            if flow.is_dnat and (not ports or server_port in ports):
                table.delete(flow)
                if flow.is_established:
                    _trigger_reset(flow.family, server, client)


def _trigger_reset(family: int, server: tuple[bytes, int], client: tuple[bytes, int]) -> None:
    """Provoke a challenge ACK from the client, which the kernel answers with an RST.

    Best effort: on failure, the connection is reset when the client next sends data.
    """
    with suppress(OSError), socket.socket(family, socket.SOCK_RAW, socket.IPPROTO_RAW) as raw:
        raw.sendto(
            build_syn_ack(server, client),
            socket.MSG_DONTWAIT,
            (socket.inet_ntop(family, client[0]), 0),
        )


def _has_conntrack_entries() -> bool:
    with suppress(FileNotFoundError):
        return int(_CONNTRACK_COUNT_FILE.read_text()) > 0
    return False


def _detect_possible_kinds(state: _NamespaceState) -> FlowKind:
    """Return the kinds of flows that may need deleting, based on the namespace's socket state.

    Dumping the flows of even one namespace scans the kernel's global conntrack table, which takes
    about 9 ms at the default size. Reading the UDP sockets and the retransmit count is almost free.
    """
    kinds = FlowKind(0)
    if _has_udp_sockets():
        kinds |= FlowKind.DATAGRAMS
    previous_retransmits, state.retransmits = state.retransmits, _count_retransmits()
    if state.detector or state.retransmits != previous_retransmits:
        kinds |= FlowKind.UNANSWERED | FlowKind.STUCK | FlowKind.STREAMS
    return kinds


def _has_udp_sockets() -> bool:
    """Return whether the thread's namespace has a datagram socket other than the resolver's."""
    for name in ("udp", "udp6"):
        with suppress(FileNotFoundError), (_PROC_NET / name).open() as table:
            next(table)
            if any(line.split()[1].partition(":")[0] != _RESOLVER_HEX for line in table):
                return True
    return False


def _count_retransmits() -> int:
    """Return the number of retransmitted TCP segments in the thread's namespace."""
    names, values = (
        line.split()
        for line in (_PROC_NET / "snmp").read_text().splitlines()
        if line.startswith("Tcp:")
    )
    return int(values[names.index("RetransSegs")])


def _delete_matching(
    table: Conntrack, flows: Sequence[TrackedFlow], kinds: FlowKind, state: _NamespaceState
) -> None:
    now_s = time.monotonic()
    state.detector.expire(now_s)
    for flow in flows:
        if _should_delete(flow, kinds, state.detector, now_s):
            table.delete(flow)
            state.detector.clear(flow.original_tuple)


def _should_delete(
    flow: TrackedFlow, kinds: FlowKind, detector: StuckFlowDetector, now_s: float
) -> bool:
    if flow.protocol == socket.IPPROTO_UDP:
        return FlowKind.DATAGRAMS in kinds
    if not flow.is_dnat:
        return False
    if FlowKind.STREAMS in kinds or (FlowKind.UNANSWERED in kinds and not flow.is_answered):
        return True
    return FlowKind.STUCK in kinds and detector.is_stuck(
        flow.original_tuple, is_answered=flow.is_answered, unacked_s=flow.unacked_s, now_s=now_s
    )
