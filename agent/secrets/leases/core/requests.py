"""Group a task's leased secrets into requests to Vault. Each request yields one lease."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from msgspec import Struct

from skep.api.types.cluster.assignments import AssignedSecret
from skep.vault.core.sources import VaultSource, expand_placeholders, parse_source_labels


class LeasedSecret(Struct, frozen=True, order=True):
    """A version of a secret, and the field or template that selects its value from a response."""

    id: str
    name: str
    field: str
    template: str


class LeaseRequest(Struct, frozen=True, kw_only=True):
    """A request to Vault, and the secrets that share its response.

    A new version of any of these secrets changes the request, and so requires a new lease.
    """

    path: str
    params: tuple[tuple[str, str], ...] = ()
    role: str = ""
    grace_s: float = 0
    refresh_s: float = 0
    secrets: tuple[LeasedSecret, ...] = ()

    @property
    def subject(self) -> str:
        """A message prefix that names the secrets, such as "secrets a, b"."""
        names = sorted({secret.name for secret in self.secrets})
        return f"secret{'s' * (len(names) > 1)} {', '.join(names)}"


def build_lease_requests(
    secrets: Iterable[AssignedSecret], expand: Callable[[str], str]
) -> list[LeaseRequest]:
    """Return a request for each combination of path, parameters and role.

    expand:  fills in the task's placeholders, such as `{{.Service.Name}}`.
    Errors:  InvalidSpec, TemplateError.
    """
    groups: dict[tuple[str, tuple[tuple[str, str], ...], str], dict[LeasedSecret, VaultSource]] = {}
    for secret in secrets:
        source = parse_source_labels(expand_placeholders(secret.LeaseLabels, expand))
        params = tuple(sorted(source.params.items()))
        leased_secret = LeasedSecret(secret.ID, secret.Name, source.field, source.template)
        groups.setdefault((source.path, params, source.role), {})[leased_secret] = source
    return [
        LeaseRequest(
            path=path,
            params=params,
            role=role,
            grace_s=max(source.grace_s for source in sources.values()),
            refresh_s=min((s.refresh_s for s in sources.values() if s.refresh_s), default=0),
            secrets=tuple(sorted(sources)),
        )
        for (path, params, role), sources in groups.items()
    ]
