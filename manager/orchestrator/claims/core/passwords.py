"""Remember which passwords a removed database has left in its data.

A stack's secrets go with it, but its data stays. A recipe would then set any password of the next
deploy, even one that a rotation has replaced.
"""

from __future__ import annotations

from msgspec.structs import replace

from manager.orchestrator.claims.core.architectures import list_database_volumes
from manager.orchestrator.claims.core.consumers import (
    State,
    dedupe_claims,
    get_service_consumer,
    list_consumer_claims,
    list_group_claims,
    list_slots,
)
from manager.orchestrator.claims.core.hazards import serves_database
from manager.orchestrator.core.database_passwords import list_managed_passwords
from manager.state.core.additions import FIELDS
from manager.state.core.transaction import Transaction
from manager.state.core.value_digests import compute_digest
from manager.state.objects.claim import Claim
from manager.state.objects.service import Service
from manager.state.queries.variables import hide_contents, read_variables
from skep.api.labels.secret_variables import list_sources
from skep.api.types.services import ServiceSpec


def record_passwords(tx: Transaction, service: Service) -> None:
    """Record the passwords of a database that is being removed, in the claims on its files."""
    if tx.schema < FIELDS[Claim]["password_digests"] or not serves_database(service.spec):
        return
    if list_managed_passwords(service.spec):
        for claim in list_database_claims(tx, service):
            digests = sorted(_digest_passwords(tx, service.spec, claim).values())
            tx.claims.update(replace(claim, password_digests=digests))
    elif consumer := get_service_consumer(tx, service):
        # Without a recipe, a user may have changed any password by hand.
        for claim in list_group_claims(tx, [consumer]):
            if claim.volumes and claim.password_digests is None:
                tx.claims.update(replace(claim, password_digests=[]))


def list_database_claims(state: State, service: Service) -> list[Claim]:
    """Return the claims on a declared database's existing files."""
    consumer = get_service_consumer(state, service)
    return dedupe_claims(
        claim
        for slot in (list_slots(state, consumer) if consumer else ())
        for claim in list_consumer_claims(state, slot)
        if not list_database_volumes(state, slot).isdisjoint(claim.volumes)
    )


def list_other_passwords(state: State, spec: ServiceSpec, claim: Claim) -> list[str]:
    """Return the variables whose values a removed database is not known to have had."""
    if (known := claim.password_digests) is None:
        return []
    return [n for n, digest in _digest_passwords(state, spec, claim).items() if digest not in known]


def _digest_passwords(state: State, spec: ServiceSpec, claim: Claim) -> dict[str, bytes]:
    """Map each password that a recipe sets to its digest. A driver's value is never outdated."""
    sources = list_sources(spec.TaskTemplate)
    secrets = filter(None, (state.secrets.get(source.id) for source in sources))
    variables = read_variables(state, hide_contents(spec, (s.id for s in secrets if s.spec.Driver)))
    unknown = {"", *(f"<{source.name}>" for source in sources)}
    return {
        name: compute_digest(claim.id, f"{name.replace('MYSQL_', 'MARIADB_')}={value}".encode())
        for name in list_managed_passwords(spec)
        if (value := variables.get(name, "")) not in unknown
    }
