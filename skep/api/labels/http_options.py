"""Parse the labels of a service's rules in the gateway that depend on each other."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from msgspec.structs import replace

from skep.api.labels.row import Label, Labels
from skep.api.labels.table.http import HTTP_HOST
from skep.api.labels.table.http_options import (
    HTTP_ALLOWED_ADDRESSES,
    HTTP_BASIC_AUTH,
    HTTP_MAINTENANCE,
    HTTP_REDIRECT_HOST,
    HTTP_REMOVED_HEADERS,
    HTTP_RESPONSE_HEADER,
    parse_header_name,
)
from skep.api.labels.value_types import unquote
from skep.api.types.networking.gateway import MAX_CERTIFICATE_NAMES, HostRule
from skep.api.types.networking.http_options import MAX_RESPONSE_HEADER_BYTES

_BYTES_PER_HEADER: Final = 8
_HEADERS_WITH_QUOTES: Final = ("clear-site-data", "etag")


def list_guards(labels: Labels) -> list[Label[Any]]:
    """Return the labels that keep clients out. An invalid password or address list counts too."""
    guards: list[Label[Any]] = [HTTP_BASIC_AUTH, HTTP_ALLOWED_ADDRESSES]
    active = [label for label in guards if label.is_set(labels)]
    return [*active, HTTP_MAINTENANCE] if HTTP_MAINTENANCE.read(labels) else active


def parse_redirects(labels: Labels, hosts: Iterable[HostRule]) -> tuple[HostRule, ...]:
    """Return the rules of the redirecting names, given the other rules. Errors: InvalidSpec."""
    served = [rule for rule in hosts if not rule.redirect_to]
    targets = [rule.name for rule in served if not rule.is_preview and "*" not in rule.name]
    rules: dict[str, HostRule] = {}
    for written in HTTP_REDIRECT_HOST.parse(labels):
        rule = replace(written, redirect_to=written.redirect_to or next(iter(targets), ""))
        address = rule.name + rule.path
        if rule.redirect_to not in targets:
            raise HTTP_REDIRECT_HOST.error(
                f"{address!r} must redirect to a name in {HTTP_HOST}, and not to a wildcard"
            )
        if rule.name in targets or any(address == other.name + other.path for other in served):
            raise HTTP_REDIRECT_HOST.error(
                f"{rule.name!r} also leads to the tasks: remove it from the service's host names"
            )
        if rules.setdefault(address, rule) != rule:
            raise HTTP_REDIRECT_HOST.error(f"{address!r} redirects to two names: remove one")
    if rules and len({rule.name for rule in (*served, *rules.values())}) > MAX_CERTIFICATE_NAMES:
        raise HTTP_REDIRECT_HOST.error(f"a service may have {MAX_CERTIFICATE_NAMES} names in all")
    return tuple(rules.values())


def parse_response_headers(labels: Labels) -> tuple[tuple[str, str], ...]:
    """Return each header's name and value, which is "" for one to remove. Errors: InvalidSpec."""
    headers = {name.lower(): "" for name in HTTP_REMOVED_HEADERS.parse(labels)}
    size = 0
    for name in sorted(HTTP_RESPONSE_HEADER.select(labels)):
        label = HTTP_RESPONSE_HEADER.bind(HTTP_RESPONSE_HEADER.prefix + name)
        try:
            key = parse_header_name(name).lower()
        except ValueError as error:
            raise label.error(str(error)) from None
        if key in headers:
            raise label.error("another label also sets or removes this header: keep one of them")
        headers[key] = _remove_yaml_quotes(key, label.parse(labels))
        size += len(key) + len(headers[key]) + _BYTES_PER_HEADER
        if size > MAX_RESPONSE_HEADER_BYTES:
            raise label.error(
                f"the headers exceed {MAX_RESPONSE_HEADER_BYTES} bytes in all: let the application "
                "send the longest"
            )
    return tuple(headers.items())


def _remove_yaml_quotes(name: str, value: str) -> str:
    """Remove the quotes that YAML's list form leaves in `- name="value"`, but not a value's own."""
    has_own_quotes = name in _HEADERS_WITH_QUOTES or value.count(value[0]) != 2
    return value if has_own_quotes else unquote(value) or value
