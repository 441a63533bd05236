"""Judge the rotation of a declared database's password, and find the secrets that it concerns."""

from __future__ import annotations

from collections.abc import Set

from manager.orchestrator.core.database_passwords import (
    changes_client_password,
    lacks_password,
    list_databases,
    list_password_ids,
    list_password_variables,
    with_newest_versions,
)
from manager.orchestrator.core.replicated import get_replicas
from manager.orchestrator.core.spec_versions import with_version_ids
from manager.secrets.core.usage import list_services_using
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.config import Config
from manager.state.objects.owners import get_owner
from manager.state.objects.secret import Secret
from manager.state.objects.service import Service
from manager.state.queries.password_copies import PasswordSearch, list_accounts
from manager.state.queries.replication import has_postgres_members
from manager.state.queries.secret_versions import is_older_version, list_older_versions
from manager.state.queries.stacks import keeps_old_behavior
from manager.state.queries.variables import read_content, read_variables
from skep.api.behavior_changes.v0_6 import CARRIED_PASSWORDS
from skep.api.cluster_errors import InvalidSpec
from skep.api.errors import Conflict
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


def list_rotation_warnings(tx: Transaction, old: Service, new: ServiceSpec) -> list[str]:
    """Return the warning for a database whose new password the user must set."""
    database = find_database(new.TaskTemplate, new.Labels)
    if database is None or not database.passwords:
        return []
    if database.sets_passwords or database.recipe.changed_by == "restart":
        return []
    if not changes_client_password(tx, old, old.spec.TaskTemplate, new.TaskTemplate):
        return []
    return [
        f"the database {new.Name} restarts with the new password: Skep only checks this password, "
        "so it must be changed in the server first"
    ]


def list_databases_reading(state: View | Transaction, ids: Set[str]) -> list[Service]:
    """Return the declared databases that may take a password from one of these versions."""
    return [
        service
        for service in list_services_using(state, ids)
        if not ids.isdisjoint(list_password_ids(service.spec.TaskTemplate, service.spec.Labels))
    ]


def list_neighbors(state: View | Transaction, service: Service) -> list[Service]:
    """Return the services of a service's stack, or all that have no stack, sorted by name."""
    owner = get_owner(service)
    neighbors = (s for s in state.services.scan() if get_owner(s) == owner and not s.is_removed)
    return sorted(neighbors, key=lambda neighbor: neighbor.spec.Name)


def list_carrying_secrets(state: View | Transaction, version: Secret | Config) -> list[Secret]:
    """Return the current secrets with a copy of a password that a current version supplies."""
    name = version.spec.Name
    older = (*list_older_versions(state.secrets, name), *list_older_versions(state.configs, name))
    secrets: dict[str, Secret] = {}
    for database in list_databases_reading(state, {version.id, *(other.id for other in older)}):
        if keeps_old_behavior(state, database.spec, CARRIED_PASSWORDS):
            continue
        specs = [with_newest_versions(state, s.spec) for s in list_neighbors(state, database)]
        search = PasswordSearch(state, specs)
        for account in list_accounts(state, with_newest_versions(state, database.spec)).values():
            secrets |= {secret.id: secret for secret in search.list_secrets(specs, account)}
    return [s for s in secrets.values() if s.id != version.id and not is_older_version(s)]


def check_rollback_alone(tx: Transaction, current: Secret, target: Secret) -> None:
    """Reject the rollback of a copy to a database's former password. Errors: Conflict."""
    for client in list_services_using(tx, [current.id]):
        earlier = with_version_ids(client.spec, {current.id: target.id})
        for database in list_databases(tx, client):
            spec = database.spec
            search = PasswordSearch(tx, [spec])
            if keeps_old_behavior(tx, spec, CARRIED_PASSWORDS):
                continue
            for name, account in search.iter_former_accounts(spec):
                if name != current.spec.Name and target in search.list_secrets([earlier], account):
                    raise Conflict(
                        f"that version of secret {current.spec.Name} has a former password of "
                        f"{spec.Name}: `skep secret rollback {name}` returns both to it"
                    )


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
