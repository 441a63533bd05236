"""The state machine of a Vault lease and of the token that owns it.

    log in ─► PENDING ─read─► ACTIVE ─new files are built──► REPLACED ─task is notified─► RETIRED
                 │              │                               │                          ▲   │
                 └──────────────┴─ the read fails, or the task ends ───────────────────────┘   ▼
                                                                       token revoked, record deleted

Each lease has its own token. Revoking a token also revokes its leases, so a stored token is enough
to clean up after a read whose response was lost. The token and the lease are both renewed until
they are revoked. Times are monotonic seconds, which stay valid across a restart of the daemon.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator
from enum import Enum, StrEnum, auto
from typing import Final

from msgspec import Struct, field
from msgspec.structs import replace

from agent.secrets.leases.core.requests import LeaseRequest
from skep.api.compatibility import NEWEST_LEVEL, CompatibilityLevel
from skep.api.types.tasks import CREDENTIALS_EXPIRED
from skep.process.backoff import Backoff
from skep.vault.core.expiry import find_lifetime_s, find_rotation_delay_s, is_from_kv_store
from skep.vault.core.responses import VaultResponse
from skep.vault.core.settings import VaultSettings
from skep.vault.core.values import UnusableValue, check_version, read_fields, render_value

BACKOFF: Final = Backoff(initial_s=0.5, max_s=15.0)

# Renew after this fraction of the TTL. Jitter keeps replicas from all renewing at the same time.
_RENEW_FRACTION: Final = 0.6
_RENEW_JITTER: Final = 0.1
# Do not report a single failure: it is often just an idle connection that Vault has closed.
_TOLERATED_FAILURES: Final = 1
# How long to tolerate refused renewals before replacing the lease: a Vault standby may lag, or a
# policy may be mid-update. Most of the remaining TTL is reserved for the replacement.
_MAX_REFUSAL_GRACE_S: Final = 15.0
_REFUSAL_GRACE_FRACTION: Final = 1 / 3
# Grace period for fetching a static role's next password before the old one is reported expired.
_ROTATION_SLACK_S: Final = 15.0
_MIN_REREAD_S: Final = 1.0
_EXPIRED_REREAD_S: Final = 60.0


class Phase(StrEnum):
    """The states of a lease. The string values are persisted, so they must not change."""

    PENDING = "pending"
    ACTIVE = "active"
    REPLACED = "replaced"
    RETIRED = "retired"


class LeaseAction(Enum):
    """The next action to perform on a lease."""

    RENEW_TOKEN = auto()
    RENEW_LEASE = auto()
    REVOKE = auto()
    FORGET = auto()


class Term(Struct, frozen=True):
    """The validity period of a token or lease, which is renewed or else replaced at `due_s`.

    ttl_s:  the TTL that Vault first granted. If a renewal grants less, the max TTL is near.
    give_up_s:  when to replace the lease if Vault keeps refusing renewals. Retries still continue.
    """

    ttl_s: float = math.inf
    expires_s: float = math.inf
    due_s: float = math.inf
    is_renewable: bool = False
    give_up_s: float = math.inf


class Lease(Struct, frozen=True, kw_only=True):
    """The credentials from one Vault request. Persisted across upgrades, so only add fields.

    number:    the lease's sequence number within its task.
    token:     the Vault token that owns the lease; "" once the token is revoked.
    lease_id:  "" if Vault issued no lease, as for a certificate. The token is then revoked early.
    values:    the secrets' data, by id.
    value_term:  an expiry that renewals do not extend, such as a JWT's.
    """

    number: int
    request: LeaseRequest
    vault: VaultSettings
    token: str
    token_term: Term
    phase: Phase = Phase.PENDING
    lease_id: str = ""
    term: Term = field(default_factory=Term)
    value_term: Term = field(default_factory=Term)
    values: dict[str, bytes] = field(default_factory=dict)
    revoke_s: float = math.inf
    failures: int = 0
    retry_s: float = 0
    error: str = ""

    def __repr__(self) -> str:
        return f"Lease(number={self.number}, phase={self.phase.value})"

    @property
    def replace_at_s(self) -> float:
        """When the lease must be replaced; infinite while Vault renews it for its full TTL."""
        return min(term.give_up_s if term.is_renewable else term.due_s for term in self._terms)

    @property
    def may_repeat_values(self) -> bool:
        """Whether the next read may return the same values, as with a static role."""
        return not self.lease_id and not self.request.params

    @property
    def is_refused(self) -> bool:
        """Whether Vault has refused a renewal, and no renewal has succeeded since."""
        return any(term.give_up_s < math.inf for term in self._terms)

    @property
    def expires_s(self) -> float:
        """When the credentials stop working, unless they are renewed."""
        return min(term.expires_s for term in self._terms)

    @property
    def _terms(self) -> tuple[Term, ...]:
        return (self.term, self.token_term, self.value_term) if self.lease_id else (self.term,)


def start_term(ttl_s: float, now_s: float, random: float, *, is_renewable: bool) -> Term:
    """Return the term of a new token or lease; a `ttl_s` of 0 means no expiry."""
    if not ttl_s:
        return Term()
    due_s = now_s + ttl_s * (_RENEW_FRACTION + _RENEW_JITTER * random)
    return Term(ttl_s, now_s + ttl_s, due_s, is_renewable)


def activate(
    lease: Lease,
    response: VaultResponse,
    now_s: float,
    epoch_s: float,
    random: float,
    level: CompatibilityLevel = NEWEST_LEVEL,
) -> Lease:
    """Return the lease activated with the values in Vault's read response. Errors: UnusableValue.

    now_s, epoch_s:  the time of the request, by the monotonic clock and by the wall clock.
    """
    path, fields = lease.request.path, read_fields(response)
    check_version(path, response)
    values = {
        secret.id: render_value(path, fields, secret.field, secret.template, level)
        for secret in lease.request.secrets
    }
    term = _start_value_term(lease.request, response, values.values(), now_s, epoch_s, random)
    if lease.request.refresh_s:
        term = replace(term, due_s=min(term.due_s, now_s + lease.request.refresh_s))
    lease = replace(lease, phase=Phase.ACTIVE, lease_id=response.lease_id, values=values)
    if not response.lease_id:
        return replace(lease, term=term)
    lease_term = start_term(response.ttl_s, now_s, random, is_renewable=response.is_renewable)
    return replace(lease, term=lease_term, value_term=term)


def _start_value_term(
    request: LeaseRequest,
    response: VaultResponse,
    values: Iterable[bytes],
    now_s: float,
    epoch_s: float,
    random: float,
) -> Term:
    """Return how long the values are valid, regardless of any lease. Errors: UnusableValue."""
    if (rotation_s := find_rotation_delay_s(response, epoch_s)) is not None:
        # Do not read again early: Vault only creates the next password at the rotation.
        return Term(rotation_s, now_s + rotation_s + _ROTATION_SLACK_S, now_s + rotation_s)
    lifetime_s = find_lifetime_s(response, values, epoch_s)
    if lifetime_s is None:
        return Term()
    if lifetime_s > 0:
        term = start_term(lifetime_s, now_s, random, is_renewable=False)
        return replace(term, due_s=max(term.due_s, now_s + _MIN_REREAD_S))
    if not is_from_kv_store(response):
        raise UnusableValue(f"the value from {request.path} has expired by this node's clock")
    return Term(0, now_s, now_s + _EXPIRED_REREAD_S)  # poll until a new value is stored


def retire(lease: Lease, revoke_s: float) -> Lease:
    """Mark a lease as no longer needed, to be revoked no later than `revoke_s`."""
    return replace(lease, phase=Phase.RETIRED, values={}, revoke_s=min(lease.revoke_s, revoke_s))


def plan_action(lease: Lease, now_s: float) -> tuple[float, LeaseAction]:
    """Return a lease's next action and its time, which is infinite if there is nothing to do."""
    if lease.phase is Phase.PENDING:
        return math.inf, LeaseAction.REVOKE
    if not lease.token:
        return lease.revoke_s, LeaseAction.FORGET
    candidates = [(lease.revoke_s if lease.lease_id else now_s, LeaseAction.REVOKE)]
    if lease.token_term.is_renewable:
        candidates.append((lease.token_term.due_s, LeaseAction.RENEW_TOKEN))
    if lease.term.is_renewable:
        candidates.append((lease.term.due_s, LeaseAction.RENEW_LEASE))
    # Of several overdue actions, the first in the list wins.
    time_s, action = min(candidates, key=lambda option: max(option[0], now_s))
    return max(time_s, lease.retry_s), action


def record_renewal(
    lease: Lease, action: LeaseAction, granted_s: float, now_s: float, random: float
) -> Lease:
    """Return the lease updated with a renewal that was sent at `now_s`."""
    term = _get_term(lease, action)
    if granted_s >= term.ttl_s:
        term = replace(start_term(granted_s, now_s, random, is_renewable=True), ttl_s=term.ttl_s)
    else:
        term = Term(term.ttl_s, now_s + granted_s, now_s)
    return replace(_with_term(lease, action, term), failures=0, retry_s=0, error="")


def record_revocation(lease: Lease) -> Lease:
    """Return the lease with its token marked as revoked."""
    return replace(lease, token="", failures=0, retry_s=0, error="")


def record_refusal(
    lease: Lease, action: LeaseAction, error: str, now_s: float, random: float
) -> Lease:
    """Record that Vault refused an action. The action is retried until the term expires.

    If Vault keeps refusing a renewal, the lease must be replaced.
    """
    failed = record_failure(lease, action, error, now_s, random)
    term = _get_term(failed, action)
    if action is LeaseAction.REVOKE or not term.is_renewable:
        return failed
    tolerance_s = min((term.expires_s - now_s) * _REFUSAL_GRACE_FRACTION, _MAX_REFUSAL_GRACE_S)
    # Vault is reachable, so back off only this action, not the lease's other actions.
    term = replace(term, due_s=failed.retry_s, give_up_s=min(term.give_up_s, now_s + tolerance_s))
    return replace(_with_term(failed, action, term), retry_s=0)


def record_failure(
    lease: Lease, action: LeaseAction, error: str, now_s: float, random: float
) -> Lease:
    """Record that Vault was unavailable. The action is retried until the term expires."""
    remaining_s = _get_term(lease, action).expires_s - now_s
    if remaining_s <= 0:
        return _record_expiry(lease, action, error, now_s)
    failures = lease.failures + 1
    delay_s = min(BACKOFF.delay_s(failures, random), max(remaining_s / 2, BACKOFF.initial_s))
    should_report = failures > _TOLERATED_FAILURES and action is not LeaseAction.REVOKE
    return replace(
        lease,
        failures=failures,
        retry_s=now_s + delay_s,
        error=error if should_report else lease.error,
    )


def _record_expiry(lease: Lease, action: LeaseAction, error: str, now_s: float) -> Lease:
    if action is LeaseAction.REVOKE:
        return record_revocation(lease)
    term = replace(_get_term(lease, action), due_s=now_s, is_renewable=False)
    return replace(_with_term(lease, action, term), failures=0, retry_s=0, error=error)


def find_newest(leases: Iterable[Lease], request: LeaseRequest) -> Lease | None:
    """Return the newest active lease that was acquired for `request`."""
    active = (lease for lease in leases if lease.phase is Phase.ACTIVE and lease.request == request)
    return max(active, key=lambda lease: lease.number, default=None)


def iter_in_use(leases: Iterable[Lease]) -> Iterator[Lease]:
    """Yield the leases whose values the task may still be using."""
    return (lease for lease in leases if lease.phase in (Phase.ACTIVE, Phase.REPLACED))


def describe_problem(leases: Iterable[Lease], now_s: float) -> str:
    """Return why a task's credentials are at risk, or "". Omits times, so the text is stable."""
    for lease in sorted(iter_in_use(leases), key=lambda lease: lease.expires_s):
        if lease.expires_s <= now_s:
            return f"{lease.request.subject}: {CREDENTIALS_EXPIRED}"
        if lease.error:
            return f"{lease.request.subject}: cannot renew the lease: {lease.error}"
    return ""


def _get_term(lease: Lease, action: LeaseAction) -> Term:
    return lease.term if action is LeaseAction.RENEW_LEASE else lease.token_term


def _with_term(lease: Lease, action: LeaseAction, term: Term) -> Lease:
    if action is LeaseAction.RENEW_LEASE:
        return replace(lease, term=term)
    return replace(lease, token_term=term)
