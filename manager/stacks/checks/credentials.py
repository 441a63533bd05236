"""Name the changed passwords that a program may not adopt."""

from __future__ import annotations

from collections.abc import Iterator

from manager.orchestrator.claims.core.hazards import serves_database
from manager.stacks.checks.comparison import Comparison
from manager.stacks.checks.databases import is_init_variable
from manager.stacks.core.remarks import Remark
from manager.stacks.credentials.decision import describe_guess
from manager.stacks.credentials.secrets import DATABASE_HINT, has_persistent_data
from manager.state.queries.stacks import list_services
from skep.api.field_changes import get_variable_name, is_password_name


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
