"""Resource usage of a node and its tasks, as agents report it to the leader."""

from __future__ import annotations

from msgspec import Struct, field


class Usage(Struct, frozen=True, gc=False):
    """CPU, memory and network usage. Memory is the working set; the other values are rates."""

    cpu_cores: float = 0.0
    memory_bytes: float = 0.0
    receive_bytes_per_s: float = 0.0
    transmit_bytes_per_s: float = 0.0


class UsageSample(Struct, frozen=True, gc=False):
    """Usage whose rates are averaged over `window_s` seconds."""

    usage: Usage
    window_s: float


class UsageReport(Struct, frozen=True, kw_only=True):
    """The samples of a node, and of its tasks by id. It is empty if no new samples are ready.

    `age_s` is the time since the samples were taken. A report has no timestamp, because the nodes'
    clocks may differ. `disk_bytes` is the size of the data root's file system; 0 if unknown.
    """

    node: UsageSample | None = None
    tasks: dict[str, UsageSample] = field(default_factory=dict)
    age_s: float = 0.0
    disk_bytes: int = 0
    disk_free_bytes: int = 0
