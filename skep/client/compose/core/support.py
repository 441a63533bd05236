"""Mark keys as Compose-only, ignored or rejected, and report the unsupported keys.

A `defaults` argument lists the values that are equivalent to omitting the key. They are accepted
without a warning.
"""

from __future__ import annotations

from typing import Any, Final

from skep.client.compose.core.readers import Reader
from skep.client.compose.core.report import Report, with_dialect_hint
from skep.client.compose.core.values import Section, Unsupported, Value

_COMPOSE_KEYS: Final = frozenset({"build", "container_name", "expose", "links"})
_SWARM_KEYS: Final = frozenset(
    {"endpoint_mode", "labels", "mode", "placement", "rollback_config", "update_config"}
)


def compose_only(read: Reader) -> Reader:
    """Mark syntax that `docker stack deploy` rejects, so that it is read by Compose's rules."""

    def read_in_compose_dialect(value: Value) -> Any:
        with value.report.use_compose_rules():
            return read(value)

    return read_in_compose_dialect


def forces_compose(read: Reader) -> Reader:
    """Mark a key that forces the Compose dialect for all files, overriding the stack's dialect."""

    def read_in_compose_dialect(value: Value) -> Any:
        value.report.require_compose()
        return read(value)

    return read_in_compose_dialect


def by_stack_defaults(old: Reader, new: Reader) -> Reader:
    """Return a reader that calls `new` if the stack uses the defaults of Skep 0.4.0, else `old`."""
    return lambda value: (new if value.report.has_new_defaults else old)(value)


def read_ignored_silently(_value: Value) -> Unsupported:
    """Silently ignore a key that is redundant in a stack or irrelevant to a deploy."""
    return Unsupported()


def ignored_by_docker(read: Reader, *defaults: str) -> Reader:
    """Mark a key that Skep supports in the Compose dialect, but `docker stack deploy` ignores."""

    def read_or_ignore(value: Value) -> Any:
        if value.report.is_compose:
            return read(value)
        return Unsupported("" if _is_default(value, defaults) else with_dialect_hint("ignored"))

    return read_or_ignore


def ignored(reason: str, *defaults: str) -> Reader:
    """Return a reader that warns about an unsupported key which is safe to ignore."""
    return lambda value: Unsupported("" if _is_default(value, defaults) else f"ignored: {reason}")


def refused(reason: str, *defaults: str, even_if_docker_ignores: bool = False) -> Reader:
    """Return a reader that rejects an unsupported key which is unsafe to ignore.

    If `docker stack deploy` would accept the file, only warn, so that the file still deploys.
    """

    def read(value: Value) -> Unsupported:
        if _is_default(value, defaults):
            return Unsupported()
        if value.report.is_compose or even_if_docker_ignores:
            return Unsupported(f"not supported: {reason}", is_error=True)
        return Unsupported(f"ignored, as with docker stack deploy: {reason}")

    return read


def _is_default(value: Value, defaults: tuple[str, ...]) -> bool:
    """Return whether a value is empty or equals one of the defaults."""
    if value.is_list or value.is_mapping:
        return not value.node.content
    return value.as_text().lower() in ("", *defaults)


def report_unsupported(section: Section, report: Report) -> Section:
    """Report the keys that have no effect, at any depth, and return the section without them."""
    supported = section.copy()
    for key, value in section.items():
        if isinstance(value, Unsupported):
            del supported[key]
            if value.message:
                report_problem = report.reject if value.is_error else report.warn
                report_problem(section.locate(key), value.message)
        elif isinstance(value, Section):
            supported[key] = report_unsupported(value, report)
        elif isinstance(value, list) and value and isinstance(value[0], Section):
            supported[key] = [report_unsupported(item, report) for item in value]
    return supported


def is_written_for_swarm(model: Section) -> bool:
    """Return whether a model has swarm-only settings and no Compose-only settings.

    `version`, `restart`, `depends_on`, replicas and resources are common in files of both kinds.
    """
    services = model.get("services", {}).values()
    if any(service.keys() & _COMPOSE_KEYS for service in services):
        return False
    objects = [*model.get("secrets", {}).values(), *model.get("configs", {}).values()]
    return any(service.get("deploy", {}).keys() & _SWARM_KEYS for service in services) or any(
        item.keys() & {"driver", "external", "template_driver"} for item in objects
    )
