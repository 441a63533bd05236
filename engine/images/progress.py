"""Progress reporting for pull, push and load."""

from __future__ import annotations

from typing import Protocol

from msgspec import Struct


class ProgressOutput(Protocol):
    """Receives progress reports; no method blocks."""

    def report_message(self, status: str, item: str = "") -> None:
        """Report a message, about `item` if given."""

    def report_step(self, status: str, item: str) -> None:
        """Report the current step of a layer."""

    def report_bytes(self, status: str, item: str, current: int, total: int) -> None:
        """Report a layer's progress in bytes; `total` is 0 if unknown."""

    def report_aux(self, value: object) -> None:
        """Report a machine-readable value (Docker's `aux`)."""


class _NullProgress:
    """Implements `ProgressOutput` for callers that only need the result."""

    def report_message(self, status: str, item: str = "") -> None:
        """Do nothing."""

    def report_step(self, status: str, item: str) -> None:
        """Do nothing."""

    def report_bytes(self, status: str, item: str, current: int, total: int) -> None:
        """Do nothing."""

    def report_aux(self, value: object) -> None:
        """Do nothing."""


NO_PROGRESS = _NullProgress()


class ProgressBar(Struct, frozen=True):
    """Implements `TransferListener`: reports one layer's transfer as a progress bar.

    `action` labels the bar ("Downloading", "Pushing"). `final_status`, if set, is reported once all
    `total` bytes are transferred.
    """

    progress: ProgressOutput
    item: str
    total: int
    action: str
    final_status: str = ""

    def on_queued(self) -> None:
        """Report that the transfer is waiting because of the concurrency limit."""
        self.progress.report_step("Waiting", self.item)

    def on_progress(self, current: int) -> None:
        """Report the bytes transferred so far."""
        self.progress.report_bytes(self.action, self.item, current, self.total)
        if self.final_status and current == self.total:
            self.progress.report_step(self.final_status, self.item)
