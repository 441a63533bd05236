"""The progress of one service in a deploy."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import Struct
from msgspec.structs import replace

from skep.api.types.deploys.stacks import ServiceState
from skep.process.printable import sanitize_line


class ServiceProgress(Struct, frozen=True):
    """The state of one service in a deploy.

    progress_ns:  when the service last came closer to being ready.
    wake_ns:      when its state may change without any change in the store; 0 for never.
    errors:       the newest errors of its tasks.
    was_ready:    it only holds back the deploy's end, and its tasks are not assessed again.
    is_copying:   it shows a data copy or a major upgrade.
    """

    id: str
    name: str
    state: ServiceState
    message: str = ""
    progress_ns: int = 0
    wake_ns: int = 0
    errors: tuple[str, ...] = ()
    was_ready: bool = False
    is_copying: bool = False

    @property
    def waits_for_data(self) -> bool:
        """Whether it waits for a backup or a data copy."""
        return self.is_copying or self.state is ServiceState.BACKING_UP


def overlay_progress(
    services: Iterable[ServiceProgress], work: Iterable[ServiceProgress]
) -> list[ServiceProgress]:
    """Show a step's work as the state of its services, unless they have ended the deploy."""
    by_name = {service.name: service for service in services}
    for progress in work:
        shown = by_name.get(progress.name)
        if shown is None or shown.state not in (ServiceState.SUPERSEDED, ServiceState.FAILED):
            by_name[progress.name] = replace(progress, message=sanitize_line(progress.message))
    return [*by_name.values()]
