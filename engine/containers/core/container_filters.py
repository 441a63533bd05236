"""Container filters of `docker ps --filter` and `docker container prune --filter`.

Source: Engine API 1.56, GET /containers/json and POST /containers/prune.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping

from msgspec import Struct

from engine.containers.core.container_state import Status
from skep.api.errors import InvalidArgument
from skep.api.filters import Filters, InvalidFilter, has_labels
from skep.api.name_patterns import matches_any

ContainerFilters = Mapping[str, Collection[str]]

_TIME_KEYS = frozenset({"before", "since"})
_PORT_KEYS = frozenset({"expose", "publish"})
_PRUNE_KEYS = frozenset({"until", "label", "label!"})
_STATUSES = frozenset(Status)
_HEALTH_STATUSES = frozenset({"none", "starting", "healthy", "unhealthy"})
_PORT_COUNT = 65536


class FilterAttributes(Struct, frozen=True, kw_only=True):
    """The container attributes that filters are matched against.

    `images` are the ids of the container's image and of its ancestors. `volumes` are the names,
    sources and destinations of mounts. `exposed` lists container ports and `published` lists host
    ports, both in the form "80/tcp".
    """

    id: str
    name: str
    status: Status
    exit_code: int
    health: str
    labels: Mapping[str, str]
    images: Collection[str] = ()
    networks: Collection[str] = ()
    network_ids: Collection[str] = ()
    volumes: Collection[str] = ()
    exposed: Collection[str] = ()
    published: Collection[str] = ()
    is_task: bool = False


def check_list_filters(filters: ContainerFilters) -> None:
    """Validate the filters of GET /containers/json. Errors: InvalidFilter, InvalidArgument."""
    if not filters:
        return
    _check_keys(filters, _TIME_KEYS | _PORT_KEYS | _PREDICATES.keys())
    for value in filters.get("status", ()):
        if value not in _STATUSES:
            raise InvalidArgument(
                f"invalid filter 'status={value}': invalid value for state ({value}): must be one "
                f"of {', '.join(sorted(_STATUSES))}"
            )
    for value in filters.get("health", ()):
        if value not in _HEALTH_STATUSES:
            raise InvalidFilter(f"health={value}")
    for value in filters.get("exited", ()):
        _parse_number(value, f"exited={value}")
    for key in _PORT_KEYS:
        for value in filters.get(key, ()):
            _parse_port_range(value)
    _parse_is_task(filters.get("is-task", ()))


def check_prune_filters(filters: ContainerFilters) -> None:
    """Validate the filters of POST /containers/prune. Errors: InvalidFilter."""
    _check_keys(filters, _PRUNE_KEYS)
    if len(filters.get("until", ())) > 1:
        raise InvalidArgument("more than one until filter specified")


def includes_stopped(filters: ContainerFilters) -> bool:
    """Return whether the filters themselves select stopped containers."""
    return bool(filters.get("status"))


def matches(
    container: FilterAttributes, filters: ContainerFilters, ancestor_ids: Collection[str] = ()
) -> bool:
    """Return whether a container matches all filters. A key's values are ORed, except for `label`.

    As in Docker, `expose` and `publish` count as one key. The caller compares `before` and `since`,
    because it has the creation times, and resolves the `ancestor` values to `ancestor_ids`.
    """
    exposed, published = filters.get("expose", ()), filters.get("publish", ())
    if (exposed or published) and not (
        _has_port(container.exposed, exposed) or _has_port(container.published, published)
    ):
        return False
    return all(
        _PREDICATES[key](container, ancestor_ids if key == "ancestor" else values)
        for key, values in filters.items()
        if values and key in _PREDICATES
    )


def _check_keys(filters: ContainerFilters, allowed: Collection[str]) -> None:
    for key in filters:
        if key not in allowed:
            raise InvalidFilter(key)


def _matches_name(container: FilterAttributes, patterns: Collection[str]) -> bool:
    """Match the name with and without its leading slash."""
    return matches_any(container.name, patterns) or matches_any(f"/{container.name}", patterns)


def _matches_id(container_id: str, values: Collection[str]) -> bool:
    """Match an id by prefix or regular expression; alphanumeric values match only by prefix."""
    patterns = [value for value in values if value and not value.isalnum()]
    return _has_prefix([container_id], values) or matches_any(container_id, patterns)


def _has_prefix(ids: Collection[str], prefixes: Collection[str]) -> bool:
    return any(prefix and full_id.startswith(prefix) for full_id in ids for prefix in prefixes)


def _parse_is_task(values: Collection[str]) -> bool | None:
    return Filters({"is-task": values}).flag("is-task")


def _parse_number(text: str, filter_text: str) -> int:
    digits = text[1:] if text.startswith(("+", "-")) else text
    if not (digits.isascii() and digits.isdecimal() and len(digits) <= 10):
        raise InvalidFilter(filter_text)
    return int(text)


def _parse_port_range(text: str) -> tuple[int, int, str]:
    numbers, _, protocol = text.partition("/")
    first, dash, last = numbers.partition("-")
    low = _parse_number(first, text)
    high = _parse_number(last, text) if dash else low
    if not 0 <= low <= high < _PORT_COUNT:
        raise InvalidArgument(f"invalid filter: invalid port range: {text}")
    return low, high, protocol.lower() or "tcp"


def _has_port(ports: Collection[str], filters: Collection[str]) -> bool:
    ranges = [_parse_port_range(text) for text in filters]
    for port in ports:
        number, _, protocol = port.partition("/")
        for low, high, filter_protocol in ranges:
            if (
                filter_protocol == (protocol or "tcp")
                and number.isdecimal()
                and low <= int(number) <= high
            ):
                return True
    return False


_Predicate = Callable[[FilterAttributes, Collection[str]], bool]
_PREDICATES: Mapping[str, _Predicate] = {
    "id": lambda container, values: _matches_id(container.id, values),
    "name": _matches_name,
    "status": lambda container, values: container.status in values,
    "exited": lambda container, values: (
        container.status in {Status.EXITED, Status.DEAD}
        and container.exit_code in {int(text) for text in values}
    ),
    "health": lambda container, values: container.health in values,
    "label": lambda container, values: has_labels(container.labels, values),
    "ancestor": lambda container, values: bool(set(container.images) & set(values)),
    "network": lambda container, values: (
        bool(set(container.networks) & set(values)) or _has_prefix(container.network_ids, values)
    ),
    "volume": lambda container, values: bool(set(container.volumes) & set(values)),
    "isolation": lambda *_: True,
    "is-task": lambda container, values: container.is_task == _parse_is_task(values),
}
