"""Check whether a service's last update is a rollback, and whether that rollback is *immediate*.

An immediate rollback replaces all tasks at once, without delays or connection draining.
"""

from __future__ import annotations

from msgspec.structs import replace

from manager.state.objects.service import Service
from skep.api.types.services import UpdateState

_ROLLBACK_STATES = (
    UpdateState.ROLLBACK_STARTED,
    UpdateState.ROLLBACK_PAUSED,
    UpdateState.ROLLBACK_COMPLETED,
)


def has_rollback_status(service: Service) -> bool:
    """Return whether a service's last update is a rollback: running, paused or completed."""
    return service.update_status is not None and service.update_status.State in _ROLLBACK_STATES


def is_immediate(service: Service) -> bool:
    """Return whether a service's last update is an immediate rollback, which may have completed."""
    status = service.update_status
    return status is not None and "" != service.immediate_rollback_at == status.StartedAt


def is_rolling_back_immediately(service: Service) -> bool:
    """Return whether a service's immediate rollback is still running."""
    status = service.update_status
    is_running = status is not None and status.State == UpdateState.ROLLBACK_STARTED
    return is_running and is_immediate(service)


def make_immediate(service: Service) -> Service:
    """Return the service with its rollback marked as immediate, if a rollback is in progress."""
    status = service.update_status
    if status is None or status.State != UpdateState.ROLLBACK_STARTED or is_immediate(service):
        return service
    return replace(service, immediate_rollback_at=status.StartedAt or "")
