"""`skep status` findings for secrets and configs: expiry, and problems with secret sources."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import partial

from msgspec import Struct

from manager.reporting.finding import FindingCheck, FindingSubject, join_names
from manager.secrets.core.expiry import Expiry, get_expiry
from manager.secrets.core.sync_problems import check_synced_secrets
from manager.secrets.core.usage import iter_certificate_uses
from manager.secrets.sources import get_renewal_ns, iter_source_checks
from manager.state.core.query import View
from manager.state.core.secret_references import list_secret_and_config_ids
from manager.state.objects.config import Config
from manager.state.objects.secret import Secret
from manager.state.queries.secret_versions import get_kind_name, get_original_name, is_older_version
from manager.state.queries.specs_in_use import task_specs_in_use
from skep.api.types.monitoring.overview import Finding
from skep.api.types.monitoring.overview import FindingLevel as Level


class ExpiringVersion(Struct, frozen=True):
    """A version that has an expiry, and the names of the services that use it."""

    version: Secret | Config
    expiry: Expiry
    services: Sequence[str]

    @property
    def subject(self) -> FindingSubject:
        """The kind and the name of the secret or config."""
        return FindingSubject(get_kind_name(self.version), get_original_name(self.version))

    def needs_attention(self, now_ns: int) -> bool:
        """Return whether the expiry is near or past, and no scheduled renewal comes before it."""
        will_be_renewed = now_ns < get_renewal_ns(self.version) <= self.expiry.end_ns
        return now_ns >= self.expiry.warning_ns and not will_be_renewed


def iter_secret_checks(view: View, now_ns: int) -> Iterator[tuple[str, FindingCheck]]:
    """Yield a (subject, check function) pair for each check."""
    yield "expiries", partial(check_expiries, view, now_ns)
    yield "synced secrets", partial(check_synced_secrets, view)
    yield from iter_source_checks(view, now_ns)


def list_visible_versions(view: View) -> list[Secret | Config]:
    """Return all versions of the secrets and configs that users see."""
    return [*(secret for secret in view.secrets if not secret.is_internal), *view.configs]


def list_expiring_versions(view: View) -> list[ExpiringVersion]:
    """Return the current versions that have an expiry, and the older ones that are still in use."""
    versions = list_visible_versions(view)
    expiries = [(version, expiry) for version in versions if (expiry := get_expiry(version))]
    consumers = _find_consumers(view) if expiries else {}
    return [
        ExpiringVersion(version, expiry, consumers.get(version.id, ()))
        for version, expiry in expiries
        if version.id in consumers or not is_older_version(version)
    ]


def check_expiries(view: View, now_ns: int) -> Iterator[Finding]:
    """Report expiring and expired versions, except certificates that the gateway reports."""
    due = [item for item in list_expiring_versions(view) if item.needs_attention(now_ns)]
    gateway_ids = {id_ for id_, _ in iter_certificate_uses(view)} if due else set()
    for item in due:
        if not (item.expiry.is_certificate and item.version.id in gateway_ids):
            yield _report(item, now_ns)


def _report(item: ExpiringVersion, now_ns: int) -> Finding:
    subject, is_older = item.subject, is_older_version(item.version)
    has_expired = item.expiry.end_ns <= now_ns
    message = item.expiry.describe(f"{'an older' if is_older else 'the current'} version", now_ns)
    message += f"; used by {join_names(item.services)}" if item.services else ""
    has_driver = isinstance(item.version, Secret) and item.version.spec.Driver is not None
    if is_older:
        command = f"skep {subject.kind} usage {subject.name}"
    else:
        command = f"skep {subject.kind} rotate {subject.name}{'' if has_driver else ' FILE'}"
    level = Level.ERROR if has_expired and item.services else Level.WARNING
    return subject.report(level, "expired" if has_expired else "expiring", message, command)


def _find_consumers(view: View) -> Mapping[str, Sequence[str]]:
    """Map the id of each version in use to the names of its services."""
    consumers: dict[str, list[str]] = {}
    for service in view.services.scan():
        specs = task_specs_in_use(view, service)
        for version_id in {id_ for spec in specs for id_ in list_secret_and_config_ids(spec)}:
            consumers.setdefault(version_id, []).append(service.spec.Name)
    return consumers
