"""Judge the rotation of a declared database's password before it starts."""

from __future__ import annotations

from manager.orchestrator.core.database_passwords import (
    changes_client_password,
    lacks_password,
    list_password_variables,
)
from manager.orchestrator.core.replicated import get_replicas
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.queries.replication import has_postgres_members
from manager.state.queries.variables import read_content, read_variables
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.secret_variables import list_sources
from skep.api.labels.table.databases import MEMBER_COUNT, MEMBER_SECRET
from skep.api.reasons.tasks import TaskReason
from skep.api.recipes.declared import DeclaredDatabase, find_database
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskState


def check_password_rotation(tx: Transaction, old: ServiceSpec, new: ServiceSpec) -> None:
    """Reject a new password that no task would test with a login. Errors: InvalidSpec."""
    if (database := find_database(new.TaskTemplate, new.Labels)) is None:
        return
    before, after = read_variables(tx, old), read_variables(tx, new)
    subject = f"cannot check that the database {new.Name} accepts the new value"
    for name in (*database.recipe.passwords, *database.recipe.other_passwords):
        if before.get(name) != after.get(name) and (why := _explain_no_login(database, new, name)):
            raise InvalidSpec(
                f"{subject}, since {why}: change the password in the server, and deploy the new "
                "value instead of rotating it"
            )
    if database.may_hide_password(after) and _changes_other_line(tx, old, database):
        raise InvalidSpec(
            f"{subject}, which its own command or entrypoint may use as a password: name the "
            f"password's file in a variable of the service, such as "
            f"{database.recipe.passwords[0]}_FILE"
        )


def check_member_secret(tx: Transaction, old: ServiceSpec, new: ServiceSpec) -> None:
    """Reject a rolling change of the secret of PostgreSQL's members. Errors: InvalidSpec."""
    if not all(has_postgres_members(spec) and get_replicas(spec) for spec in (old, new)):
        return
    before, after = (read_variables(tx, spec).get(MEMBER_SECRET) for spec in (old, new))
    if before != after:
        raise InvalidSpec(
            f"the members of {old.Name} need the same secret, so it cannot change while they run: "
            f"stop the database with `docker service scale {old.Name}=0`, repeat this command, "
            f"and scale it to {MEMBER_COUNT} again"
        )


def list_rotation_warnings(tx: Transaction, old: ServiceSpec, new: ServiceSpec) -> list[str]:
    """Return the warning for a database that gets another password."""
    database = find_database(new.TaskTemplate, new.Labels)
    if database is None or not database.passwords:
        return []
    if not changes_client_password(tx, old.TaskTemplate, new.TaskTemplate):
        return []
    if database.sets_passwords or database.recipe.changed_by == "restart":
        advice = "also update any clients that get the password from elsewhere"
    else:
        advice = "Skep only checks this password, so it must be changed in the server first"
    return [f"the database {new.Name} restarts with the new password: {advice}"]


def is_refusing_password(tx: Transaction, service: Service) -> bool:
    """Return whether a database's server refuses its password, and no running task accepts it."""
    tasks = tx.tasks.by(service=service.id) if list_password_variables(service.spec) else ()
    running = [t for t in tasks if t.status.State is t.desired_state is TaskState.RUNNING]
    is_refused = any(TaskReason.PASSWORD_REFUSED in task.reasons for task in running)
    return is_refused and all(map(lacks_password, running))


def _explain_no_login(database: DeclaredDatabase, spec: ServiceSpec, variable: str) -> str:
    if variable in database.recipe.other_passwords:
        return f"its recipe does not log in with {variable}"
    if option := database.find_login_obstacle():
        return f"it has {option}"
    is_stopped = spec.Mode.Replicated is not None and spec.Mode.Replicated.Replicas == 0
    return "it is scaled to 0" if is_stopped and not database.sets_passwords else ""


def _changes_other_line(tx: Transaction, old: ServiceSpec, database: DeclaredDatabase) -> bool:
    """Return whether a secret of one line changes, and is no known password. Keys are longer."""
    known = {s.id for s in list_sources(old.TaskTemplate)} | database.list_password_source_ids()
    return any(
        "\n" not in read_content(tx, source).strip()
        for source in list_sources(database.template)
        if source.kind == "secret" and source.id not in known
    )
