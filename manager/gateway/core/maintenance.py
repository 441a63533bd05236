"""Build a service's maintenance page, from its text or from a config, and report that it shows."""

from __future__ import annotations

import html
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

import msgspec

from manager.gateway.core.htpasswd import decode_text
from manager.reporting.finding import FindingSubject
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.config import Config
from manager.state.objects.service import Service
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.row import Labels
from skep.api.labels.table.http_options import (
    HTTP_MAINTENANCE,
    MAINTENANCE_ALLOWED_ADDRESSES,
    MAINTENANCE_PAGE,
    MAINTENANCE_RETRY_AFTER,
    MAINTENANCE_TEXT,
)
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.monitoring.overview import Finding, FindingLevel
from skep.api.types.networking.http_options import MAX_PAGE_BYTES, MaintenancePage
from skep.process.times import SECOND_NS

_HTML: Final = "text/html; charset=utf-8"
_DEFAULT_TEXT: Final = "This site is down for maintenance. Please try again soon."
_BUILT_IN_PAGE: Final = """\
<!doctype html>
<html>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>Maintenance</title>
<body style="font: 1.2rem/1.5 system-ui, sans-serif; max-width: 36rem; margin: 20vh auto; \
padding: 1rem">
<p style="white-space: pre-line">{}</p>
</body>
</html>
"""


def build_maintenance_page(view: View, labels: Labels) -> MaintenancePage | None:
    """Return the page; None outside maintenance. The built-in page replaces an unusable config."""
    if not HTTP_MAINTENANCE.read(labels):
        return None
    text = html.escape(MAINTENANCE_TEXT.read(labels) or _DEFAULT_TEXT)
    body, content_type = _BUILT_IN_PAGE.format(text).encode(errors="replace"), _HTML
    with suppress(InvalidSpec):
        body, content_type = load_page(view, labels) or (body, content_type)
    return MaintenancePage(
        body=body,
        content_type=content_type,
        retry_after_s=MAINTENANCE_RETRY_AFTER.read(labels) // SECOND_NS,
        allowed_subnets=MAINTENANCE_ALLOWED_ADDRESSES.read(labels),
    )


def load_page(state: View | Transaction, labels: Labels) -> tuple[bytes, str] | None:
    """Return the body and type of the page that the labels name, if any. Errors: InvalidSpec."""
    if not (name := MAINTENANCE_PAGE.read(labels)):
        return None
    if (config := find_page_config(state, labels)) is None:
        raise MAINTENANCE_PAGE.error(f"config not found: {name}")
    try:
        return _parse_page(config)
    except ValueError as error:
        raise MAINTENANCE_PAGE.error(f"cannot use config {config.spec.Name}: {error}") from None


def find_page_config(state: View | Transaction, labels: Labels) -> Config | None:
    """Return the config that the labels name. A stack's own config takes precedence."""
    if not (name := MAINTENANCE_PAGE.read(labels)):
        return None
    configs, stack = state.unfiltered.configs, labels.get(NAMESPACE_LABEL)
    return (configs.find(name=f"{stack}_{name}") if stack else None) or configs.find(name=name)


def list_page_configs(state: View | Transaction) -> list[tuple[Service, Config]]:
    """Return each service that has a page in a config, with that config."""
    return [
        (service, config)
        for service in state.services.by(label=MAINTENANCE_PAGE.name)
        if not service.is_removed and (config := find_page_config(state, service.spec.Labels))
    ]


def check_page_config(tx: Transaction, config: Config) -> list[str]:
    """Return the names of the services whose page is this new version. Errors: InvalidSpec."""
    services = [service for service, used in list_page_configs(tx) if used.id == config.id]
    for service in services[:1]:
        load_page(tx, service.spec.Labels)
    return [service.spec.Name for service in services]


def _parse_page(config: Config) -> tuple[bytes, str]:
    if config.spec.Templating is not None:
        raise ValueError("it is a template, which only a task can expand")
    try:
        body = decode_text(config.spec.Data).encode()
    except UnicodeDecodeError:
        body = b"\0"
    if b"\0" in body:
        raise ValueError("it is not text: save the page as UTF-8")
    if len(body) > MAX_PAGE_BYTES:
        raise ValueError(
            f"it has {len(body)} bytes; the limit is {MAX_PAGE_BYTES}: load images and fonts from "
            "another host"
        )
    try:
        msgspec.json.decode(body, type=msgspec.Raw)
    except (msgspec.DecodeError, RecursionError):
        return body, _HTML
    return body, "application/json"


def check_maintenance(service: Service) -> Iterator[Finding]:
    """Report a service in maintenance, whose 503 responses count as no errors."""
    if HTTP_MAINTENANCE.read(service.spec.Labels):
        name = service.spec.Name
        message = "in maintenance: the gateway answers its clients with 503"
        command = f"docker service update --label-add {HTTP_MAINTENANCE}=false {name}"
        subject = FindingSubject("service", name)
        yield subject.report(FindingLevel.PROGRESS, "maintenance", message, command)
