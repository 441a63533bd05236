"""A node's report on a task's ports, and the managers' requirements for a new task."""

from __future__ import annotations

from enum import IntEnum
from typing import Final

from msgspec import Struct

READINESS_CHECK_LABEL: Final = "internal.skep.readiness-check"
"""A task label with a `ReadinessCheck` as JSON. Nodes before 0.5.0 ignore it."""

ANY_PORT: Final = 0
"""Stands for the port of a web server that has neither a published port nor a route."""

MAX_PORTS: Final = 32
FIRST_EPHEMERAL_PORT: Final = 32768


class PortState(IntEnum):
    """How far a client gets at a TCP port, from worst to best."""

    CLOSED = 0
    LOOPBACK = 1
    SOME_ADDRESSES = 2
    """The listener misses an address at which clients arrive, such as every IPv4 address."""
    SILENT = 3
    NOT_HTTP = 4
    LISTENS = 5
    """The port accepts connections, and the node has sent no request."""
    SERVER_ERROR = 6
    ANSWERS = 7

    @property
    def is_open(self) -> bool:
        """Whether some clients outside the container can connect."""
        return self > PortState.LOOPBACK

    @property
    def is_fault(self) -> bool:
        """Whether clients are likely to fail."""
        return self <= PortState.SILENT or self is PortState.SERVER_ERROR


class PortReport(Struct, frozen=True, omit_defaults=True, gc=False):
    """The state of a port, with the listener's address or the HTTP status if that is the fault."""

    Port: int
    State: PortState
    Address: str = ""
    Status: int = 0


class ReadinessReport(Struct, frozen=True, kw_only=True, omit_defaults=True, gc=False):
    """The state of a task's published and routed TCP ports.

    OtherPorts:      the other ports on which the task accepts connections, except ephemeral ports.
    StartupSeconds:  how long the task took to reach this state.
    IsSettled:       no port has a fault, or the task has had time to start.
    """

    Ports: tuple[PortReport, ...] = ()
    OtherPorts: tuple[int, ...] = ()
    StartupSeconds: int = 0
    IsSettled: bool = False
    HasHealthCheck: bool = False

    def get_port(self, port: int) -> PortReport:
        """Return the state of any port."""
        state = PortState.LISTENS if port in self.OtherPorts else PortState.CLOSED
        return next((p for p in self.Ports if p.Port == port), PortReport(port, state))

    def is_known(self, port: int) -> bool:
        """Return whether the report would list a port if it were open."""
        return port < FIRST_EPHEMERAL_PORT or any(p.Port == port for p in self.Ports)

    @property
    def has_fault(self) -> bool:
        """Whether a published or routed port has a fault."""
        return any(port.State.is_fault for port in self.Ports if port.Port != ANY_PORT)


class ReadinessCheck(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The conditions under which a node reports a task as running.

    baseline:        the states that the old tasks reached, under the new task's port numbers.
                     A task that falls short of it fails. Without a baseline, no task fails.
    timeout_s:       how long a task may take while it shows no sign of a mistake.
    needs_all_ports: if false, one of the baseline's open ports suffices.
    needs_whole_body: if false, a response that breaks off counts as an answer.
    closed_wait_s:   the age at which a closed port passes, unless the task has opened another
                     port instead; None if it never passes.
    """

    baseline: ReadinessReport | None = None
    timeout_s: int = 0
    sends_requests: bool = False
    needs_all_ports: bool = False
    needs_whole_body: bool = False
    closed_wait_s: int | None = None


class TcpListener(Struct, frozen=True):
    """A listening socket. On `::`, it also accepts IPv4 connections unless `is_ipv6_only`."""

    address: str
    port: int
    is_ipv6_only: bool = False
