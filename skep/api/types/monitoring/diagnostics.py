"""The nodes' reports for `skep doctor --bundle`. Only administrators may read them."""

from __future__ import annotations

from typing import Any, Final

from msgspec import Struct

from skep.api.types.containers import ContainerSummary
from skep.api.types.events import EventMessage
from skep.api.types.monitoring.overview import Finding
from skep.api.types.system import SystemInfo, SystemVersion
from skep.process.log_records import LogRecord

NODE_DIAGNOSTICS_PATH: Final = "/skep/diagnostics"
CLUSTER_DIAGNOSTICS_PATH: Final = "/cluster/diagnostics"

MIN_PART_BYTES: Final = 1 << 10
MAX_PART_BYTES: Final = 512 << 10
"""The bounds of the size to which a node cuts each list of its report."""
CLUSTER_DIAGNOSTICS_TIMEOUT_S: Final = 120.0


class DiskReport(Struct, frozen=True, kw_only=True):
    """The file system of one of Skep's directories."""

    Path: str
    TotalBytes: int
    FreeBytes: int
    TotalInodes: int
    FreeInodes: int


class CertificateReport(Struct, frozen=True):
    """The validity of a node's certificate, in Unix seconds."""

    NotBefore: float
    NotAfter: float


class NodeDiagnostics(Struct, frozen=True, kw_only=True):
    """One node's report. A part that could not be read in full has its reason in `Missing`.

    Time:         the node's clock, in Unix seconds.
    Kernel:       files of procfs, by path.
    Settings:     the daemon's settings, without the values that may be credentials.
    Differences:  between the overlay networks and the managers' state.
    Network:      listings of the host's namespace, by name.
    """

    Time: float
    Version: SystemVersion | None = None
    Info: SystemInfo | None = None
    Kernel: dict[str, list[str]] = {}
    Settings: dict[str, Any] = {}
    SettingWarnings: list[str] = []
    Problems: list[Finding] = []
    Differences: list[str] = []
    Certificate: CertificateReport | None = None
    Disks: list[DiskReport] = []
    Containers: list[ContainerSummary] = []
    Events: list[EventMessage] = []
    Network: dict[str, list[str]] = {}
    DaemonLog: list[LogRecord] = []
    ManagerLog: list[LogRecord] = []
    Missing: dict[str, str] = {}


class NodeDiagnosticsResult(Struct, frozen=True, kw_only=True):
    """A line of the cluster's stream: a node's report, or the reason why there is none."""

    NodeID: str
    Node: str
    Report: NodeDiagnostics | None = None
    Error: str = ""
