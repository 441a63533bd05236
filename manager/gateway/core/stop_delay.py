"""Parse the label `skep.stop-delay`.

The delay keeps a stopping task running until external proxies that poll for tasks, such as Traefik,
have removed it from their backends.
"""

from __future__ import annotations

from typing import Final

from manager.gateway.core.labels import http_settings
from manager.gateway.core.traefik_labels import traefik_labels
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.values import label_error, parse_duration, unquote
from skep.api.types.services import ServiceSpec
from skep.process.times import HOUR_NS, SECOND_NS

LABEL: Final = "skep.stop-delay"

# Traefik polls every 15 s, and may take 2 s more to apply the result.
_TRAEFIK_DELAY_NS: Final = 18 * SECOND_NS
_MAX_DELAY_NS: Final = HOUR_NS
_MAX_LENGTH: Final = 100


def get_stop_delay_ns(spec: ServiceSpec, *, has_default: bool = True) -> int:
    """Return a stored service's stop delay, or the default if the label is absent or invalid."""
    try:
        delay_ns = parse_stop_delay(spec)
    except InvalidSpec:  # older releases did not validate the label
        delay_ns = None
    if delay_ns is not None:
        return delay_ns
    traefik = traefik_labels(spec.Labels) if has_default else None
    return _TRAEFIK_DELAY_NS if traefik is not None and traefik.routes_to_tasks else 0


def get_max_drain_ns(spec: ServiceSpec) -> int:
    """Return the longest time for which a service's task keeps running after it is told to stop."""
    settings = http_settings(spec.Labels)
    return max(get_stop_delay_ns(spec), 0 if settings is None else settings.drain_ns)


def parse_stop_delay(spec: ServiceSpec) -> int | None:
    """Parse the label into nanoseconds; None if it is absent. Errors: InvalidSpec."""
    text = spec.Labels.get(LABEL)
    if text is None:
        return None
    delay_ns = parse_duration(unquote(text)) if len(text) <= _MAX_LENGTH else None
    if delay_ns is None or delay_ns > _MAX_DELAY_NS:
        raise label_error(
            LABEL, f"{text[:_MAX_LENGTH]!r} is not a duration of at most 1h: write 20s, or 0"
        )
    return delay_ns
