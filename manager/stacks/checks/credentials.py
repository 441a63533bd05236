"""Name the changed passwords that a program may not adopt, and the replaced ones that return."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import product

from manager.orchestrator.claims.core.hazards import serves_database
from manager.orchestrator.claims.core.initial_settings import is_init_variable
from manager.orchestrator.core.kept_secrets import list_secret_references
from manager.secrets.core.versions import find_superseded_version
from manager.stacks.checks.comparison import Comparison
from manager.stacks.core.remarks import Remark
from manager.stacks.credentials.decision import describe_guess
from manager.stacks.credentials.secrets import DATABASE_HINT, has_persistent_data
from manager.state.objects.secret import Secret
from manager.state.queries.secret_versions import get_original_name
from manager.state.queries.stacks import list_services
from manager.state.queries.variables import hide_contents, read_variables
from skep.api.field_changes import get_variable_name, is_password_name
from skep.api.types.deploys.hazards import HazardKind
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.services import ServiceSpec


def check_variables(comparison: Comparison) -> Iterator[Remark]:
    """Remark on each changed password variable of a service with persistent data.

    databases.py judges the variables of a known database, which its clients share.
    """
    has_database = any(
        serves_database(s.spec) for s in list_services(comparison.tx, comparison.stack)
    )
    for change in comparison.changes:
        names = [
            name
            for field in change.Fields
            if field.New
            and is_password_name(name := get_variable_name(field))
            and not (has_database and is_init_variable(name))
        ]
        service = comparison.tx.services.find(name=change.Name) if names else None
        if service is not None and has_persistent_data(service.spec):
            yield describe_guess(
                comparison.rules,
                f"service {change.Name}",
                f"{', '.join(names)} changes, but if the program reads it only at its first "
                "start, its data keeps the old password",
                f"{DATABASE_HINT}, or leave the variable as it is",
            )


def check_renamed_secrets(comparison: Comparison) -> Iterator[Remark]:
    """Block a secret that takes the place of another in a service, with its replaced value.

    Beside the other secret, that value is meant, as for a key that still verifies old sessions.
    """
    blocks = comparison.rules.stops_at_renamed_secrets and not comparison.restores_secrets
    for old, new in comparison.iter_updates():
        before, after = _map_own_secrets(comparison, old), _map_own_secrets(comparison, new)
        for former, name in product(
            sorted(before.keys() - after.keys()), sorted(after.keys() - before.keys())
        ):
            data = after[name].spec.Data
            number = data and find_superseded_version(comparison.tx.secrets, before[former], data)
            if number:
                hazard = Remark.hazard(
                    HazardKind.CREDENTIAL,
                    f"secret {name}",
                    f"it takes the place of {former}, but has that secret's replaced value of "
                    f"version {number}, which may no longer be valid, or may have leaked",
                    "give it the present value, or add --restore-secrets if the earlier value is "
                    "right",
                ).as_gated(blocks, "renamed", former, number)
                yield hazard.with_returning(_iter_variables_from(comparison, new, after[name]))


def _iter_variables_from(
    comparison: Comparison, spec: ServiceSpec, secret: Secret
) -> Iterator[tuple[str, str]]:
    """Yield the service's name with each variable whose value a secret supplies."""
    others = read_variables(comparison.tx, hide_contents(spec, [secret.id]))
    for name, value in read_variables(comparison.tx, spec).items():
        if others.get(name) != value:
            yield spec.Name, name


def _map_own_secrets(comparison: Comparison, spec: ServiceSpec) -> dict[str, Secret]:
    """Return the stack's own secrets in a spec, by name. A plan must not reveal other values."""
    secrets = (comparison.tx.secrets.get(r.SecretID) for r in list_secret_references(spec))
    return {
        get_original_name(secret): secret
        for secret in secrets
        if secret and secret.spec.Labels.get(NAMESPACE_LABEL) == comparison.stack
    }
