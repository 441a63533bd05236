"""Apply the label `skep.stop-delay`.

The delay keeps a stopping task running until external proxies that poll for tasks, such as Traefik,
have removed it from their backends.
"""

from __future__ import annotations

from typing import Final

from skep.api.labels.http import http_settings
from skep.api.labels.table.services import STOP_DELAY
from skep.api.labels.traefik import traefik_labels
from skep.api.types.services import ServiceSpec
from skep.process.times import SECOND_NS

# Traefik polls every 15 s, and may take 2 s more to apply the result.
_TRAEFIK_DELAY_NS: Final = 18 * SECOND_NS


def get_stop_delay_ns(spec: ServiceSpec, *, has_default: bool = True) -> int:
    """Return a stored service's stop delay, or the default if the label is absent or invalid."""
    if (delay_ns := STOP_DELAY.find(spec.Labels)) is not None:
        return delay_ns
    traefik = traefik_labels(spec.Labels) if has_default else None
    return _TRAEFIK_DELAY_NS if traefik is not None and traefik.routes_to_tasks else 0


def get_max_drain_ns(spec: ServiceSpec) -> int:
    """Return the longest time for which a service's task keeps running after it is told to stop."""
    settings = http_settings(spec.Labels)
    return max(get_stop_delay_ns(spec), 0 if settings is None else settings.drain_ns)
