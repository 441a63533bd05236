"""Build the options of a service's route from its labels, and the secret and config they name.

Labels name these objects, so a rotation takes effect without an update of the service.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

from manager.gateway.core.htpasswd import parse_htpasswd
from manager.gateway.core.maintenance import build_maintenance_page, load_page
from manager.state.core.apply import StoreEvent
from manager.state.core.query import View
from manager.state.objects.config import Config
from manager.state.objects.secret import Secret
from manager.state.objects.service import Service
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.secret_versions import find_secret, get_original_name
from skep.api.behavior_changes.v0_5 import PREFIX_REDIRECTS
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.http_options import parse_response_headers
from skep.api.labels.row import Labels
from skep.api.labels.table.http_options import (
    HTTP_ALLOW_PREFLIGHT,
    HTTP_ALLOWED_ADDRESSES,
    HTTP_BASIC_AUTH,
    HTTP_MAX_BODY_SIZE,
    HTTP_RATE_LIMIT,
    HTTP_STRIP_PREFIX,
    MAINTENANCE_PAGE,
)
from skep.api.types.networking.http_options import HttpOptions, PasswordFile


def build_options(view: View, labels: Labels) -> HttpOptions:
    """Return a stored service's options. A guard that is invalid or unusable admits nobody."""
    headers: tuple[tuple[str, str], ...] = ()
    with suppress(InvalidSpec):  # an older release may have stored any value
        headers = parse_response_headers(labels)
    passwords = None
    if HTTP_BASIC_AUTH.is_set(labels):
        passwords = PasswordFile()
        with suppress(InvalidSpec):
            passwords = _load_passwords(view, labels)
    is_restricted = HTTP_ALLOWED_ADDRESSES.is_set(labels)
    strips_prefix = HTTP_STRIP_PREFIX.read(labels)
    return HttpOptions(
        strips_prefix=strips_prefix,
        redirects_prefix=strips_prefix and not is_change_disabled(view, PREFIX_REDIRECTS),
        allows_preflight=passwords is not None and HTTP_ALLOW_PREFLIGHT.read(labels),
        response_headers=headers,
        passwords=passwords,
        allowed_subnets=HTTP_ALLOWED_ADDRESSES.read(labels) if is_restricted else None,
        max_body_bytes=HTTP_MAX_BODY_SIZE.read(labels),
        rate_limit=HTTP_RATE_LIMIT.read(labels),
        maintenance=build_maintenance_page(view, labels),
    )


def iter_option_problems(view: View, service: Service) -> Iterator[str]:
    """Yield a message for each option that does not work as its label says."""
    for load, effect in (
        (_load_passwords, "; nobody can log in"),
        (lambda _, labels: HTTP_ALLOWED_ADDRESSES.parse(labels), "; all clients are refused"),
        (load_page, "; the built-in page serves instead"),
    ):
        try:
            load(view, service.spec.Labels)
        except InvalidSpec as error:
            yield f"service {service.spec.Name}: {error.reason}{effect}"


def find_services_with_content(view: View, event: StoreEvent) -> list[Service]:
    """Return the services whose passwords or maintenance page a store event may affect."""
    if not isinstance(changed := event.object, Secret | Config):
        return []
    label = HTTP_BASIC_AUTH if isinstance(changed, Secret) else MAINTENANCE_PAGE
    # A stack prefixes the names of its secrets and configs.
    name = get_original_name(changed).lower()
    return [
        service
        for service in view.services.by(label=label.name)
        if name.endswith(label.read(service.spec.Labels).lower())
    ]


def _load_passwords(view: View, labels: Labels) -> PasswordFile | None:
    """Return the accounts in the secret that the labels name, if any. Errors: InvalidSpec."""
    if not (name := HTTP_BASIC_AUTH.parse(labels)):
        return None
    if (secret := find_secret(view, labels, name)) is None:
        raise HTTP_BASIC_AUTH.error(f"secret not found: {name}")
    try:
        return PasswordFile(id=secret.id, hashes=parse_htpasswd(secret.spec.Data))
    except ValueError as error:
        raise HTTP_BASIC_AUTH.error(f"cannot use secret {secret.spec.Name}: {error}") from None
