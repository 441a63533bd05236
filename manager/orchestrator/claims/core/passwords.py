"""Keep a former password from returning to a database's data.

A recipe sets whatever password its task has. The claims on the data therefore record each password
that was set, whichever secret or variable it came from, and outlast the secrets and the stack.
As with a secret's versions, a return to an earlier password forgets the later ones.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from enum import Enum, auto
from typing import Final

from msgspec.structs import replace

from manager.orchestrator.claims.core.architectures import list_database_volumes
from manager.orchestrator.claims.core.consumers import (
    State,
    VolumeConsumer,
    get_service_consumer,
    list_consumer_claims,
    list_slots,
)
from manager.orchestrator.claims.core.hazards import serves_database
from manager.orchestrator.core.database_passwords import list_managed_passwords
from manager.orchestrator.core.updater import has_unfinished_update
from manager.state.core.additions import FIELDS
from manager.state.core.transaction import Transaction
from manager.state.core.value_digests import compute_digest
from manager.state.objects.claim import Claim
from manager.state.objects.service import Service
from manager.state.queries.stacks import keeps_old_behavior
from manager.state.queries.variables import hide_contents, read_variables
from skep.api.behavior_changes.v0_6 import FORMER_PASSWORDS
from skep.api.errors import Conflict
from skep.api.labels.secret_variables import list_sources
from skep.api.types.services import ServiceSpec

MAX_DIGESTS: Final = 50


class Mismatch(Enum):
    """What a claim knows of a password other than its present one. The gravest comes first."""

    FORMER = auto()
    NEW = auto()
    UNMANAGED = auto()
    """No recipe has set this password, so a user may have chosen any."""
    UNRECORDED = auto()
    """The claim has no record of a database."""


def record_passwords(tx: Transaction, slot: VolumeConsumer, node_id: str = "") -> None:
    """Record that a slot's data has the passwords of its spec; if given, only on one node."""
    if tx.schema < FIELDS[Claim]["password_digests"] or not serves_database(slot.spec):
        return
    passwords = _read_passwords(tx, slot.spec)
    for claim in _list_claims(tx, slot):
        known = dict(claim.password_digests or {})
        for name, password in passwords.items():
            key, digest = _digest(claim, name, password)
            digests = [*known.get(key, ()), digest]
            digests = digests[: digests.index(digest) + 1]
            # The first password stays, since a stack file may hold it for years.
            known[key] = digests[:1] + digests[1:][1 - MAX_DIGESTS :]
        if node_id in ("", claim.node_id) and known != claim.password_digests:
            tx.claims.update(replace(claim, password_digests=known))


def list_service_slots(state: State, service: Service) -> list[VolumeConsumer]:
    """Return the slots of a service that may have claims."""
    consumer = get_service_consumer(state, service)
    return list_slots(state, consumer) if consumer else []


def iter_mismatches(
    state: State, service: Service, valid: Iterable[ServiceSpec | None]
) -> Iterator[tuple[Mismatch, str, Claim]]:
    """Yield each variable whose value a recipe would set in place of the data's present password.

    valid:  the specs whose passwords need no check. A driver's value never needs one.
    """
    if not list_managed_passwords(service.spec):
        return
    secrets = filter(
        None, (state.secrets.get(s.id) for s in list_sources(service.spec.TaskTemplate))
    )
    spec = hide_contents(service.spec, (secret.id for secret in secrets if secret.spec.Driver))
    passwords = _read_passwords(state, spec).items() - {
        item for other in valid if other for item in _read_passwords(state, other).items()
    }
    for slot in list_service_slots(state, service):
        for claim in _list_claims(state, slot):
            for name, password in sorted(passwords):
                key, digest = _digest(claim, name, password)
                if claim.password_digests is None:
                    yield Mismatch.UNRECORDED, name, claim
                elif not (digests := claim.password_digests.get(key)):
                    yield Mismatch.UNMANAGED, name, claim
                elif digest != digests[-1]:
                    yield Mismatch.FORMER if digest in digests else Mismatch.NEW, name, claim


def is_last_password(state: State, service: Service, name: str, password: str) -> bool:
    """Return whether a recipe has last set this password in a service's data."""
    claims = (c for slot in list_service_slots(state, service) for c in _list_claims(state, slot))
    for claim in claims:
        key, digest = _digest(claim, name, password)
        if digest in (claim.password_digests or {}).get(key, [])[-1:]:
            return True
    return False


def reject_former_passwords(state: State, old: Service | None, new: Service) -> None:
    """Reject a write without a plan that brings a former password. Errors: Conflict.

    A refusal confirms a guess, so call this only for a user with rights in the service's stack.
    """
    # An update that has not succeeded replaces nothing.
    valid = [old.spec, old.previous_spec if has_unfinished_update(old) else None] if old else []
    for mismatch, name, claim in iter_mismatches(state, new, valid):
        if mismatch is Mismatch.FORMER and not keeps_old_behavior(
            state, new.spec, FORMER_PASSWORDS
        ):
            raise Conflict(
                f"the value of {name} is a former password of the database in {claim.name}, and "
                "may have leaked: use the present password or a new one, or return to it with "
                "`skep secret rollback`, or with --restore-secrets in a deploy or rollback"
            )


def _list_claims(state: State, slot: VolumeConsumer) -> list[Claim]:
    """Return the claims on a database's existing files; without a recipe, on all of its data."""
    claims = [claim for claim in list_consumer_claims(state, slot) if claim.volumes]
    if not list_managed_passwords(slot.spec):
        return claims
    volumes = list_database_volumes(state, slot)
    return [claim for claim in claims if not volumes.isdisjoint(claim.volumes)]


def _read_passwords(state: State, spec: ServiceSpec) -> dict[str, str]:
    """Return the passwords that a recipe sets, as far as the managers have them."""
    variables = read_variables(state, spec)
    unknown = {"", *(f"<{source.name}>" for source in list_sources(spec.TaskTemplate))}
    return {
        n: v for n in list_managed_passwords(spec) if (v := variables.get(n, "")) not in unknown
    }


def _digest(claim: Claim, name: str, password: str) -> tuple[str, bytes]:
    return name.replace("MYSQL_", "MARIADB_"), compute_digest(claim.id, password.encode())
