"""Judge the rotation of a database's password, and find the secrets that it concerns."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Set
from typing import Any

from msgspec.structs import replace

from manager.orchestrator.claims.core.initial_settings import compare_databases
from manager.orchestrator.claims.core.passwords import is_last_password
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
from manager.state.core.query import Rows, View
from manager.state.core.transaction import Transaction
from manager.state.objects.config import Config
from manager.state.objects.owners import get_owner
from manager.state.objects.secret import Secret
from manager.state.objects.service import Service
from manager.state.queries.lost_labels import get_deployed_snapshot
from manager.state.queries.password_copies import PasswordSearch, list_accounts
from manager.state.queries.replication import has_postgres_members
from manager.state.queries.secret_versions import is_older_version, list_older_versions
from manager.state.queries.stacks import keeps_old_behavior
from manager.state.queries.variables import read_content, read_variables
from skep.api.behavior_changes.v0_6 import (
    CARRIED_PASSWORDS,
    FORMER_PASSWORDS,
    LOST_RECIPE_PASSWORDS,
)
from skep.api.cluster_errors import InvalidSpec
from skep.api.errors import Conflict
from skep.api.labels.secret_variables import list_sources
from skep.api.labels.table.databases import DATABASE, MEMBER_COUNT, MEMBER_SECRET
from skep.api.reasons.tasks import TaskReason
from skep.api.recipes.declared import DeclaredDatabase, find_database
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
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


def check_returning_copies(tx: Transaction, version: Secret | Config) -> list[str]:
    """Reject a version that gives a client a database's former password; older levels get warnings.

    Call this once the version is current, and before any service changes. Errors: Conflict.
    """
    name = version.spec.Name
    rows: Rows[Any] = tx.secrets if isinstance(version, Secret) else tx.configs
    new_ids = {older.id: version.id for older in list_older_versions(rows, name)}
    warnings = []
    for client in list_services_using(tx, new_ids):
        for database, secret_name, title in _iter_returning_copies(tx, client, new_ids):
            problem = (
                f"service {client.spec.Name} would have a former password of {database.Name} in "
                f"{title}, and cannot log in with that: put the present password there"
            )
            if secret_name != name:
                problem += f", or `skep secret rollback {secret_name}` returns both to the former"
            if not keeps_old_behavior(tx, database, FORMER_PASSWORDS):
                raise Conflict(problem)
            warnings.append(problem)
    return [*dict.fromkeys(warnings)]


def _iter_returning_copies(
    tx: Transaction, client: Service, new_ids: Mapping[str, str]
) -> Iterator[tuple[ServiceSpec, str, str]]:
    """Yield the database, its password's secret and the place of each copy that a client gains."""
    if not tx.services.by(label=DATABASE.name):
        return
    services = {s.id: s.spec for s in (*list_neighbors(tx, client), *list_databases(tx, client))}
    search = PasswordSearch(tx, (with_version_ids(spec, new_ids) for spec in services.values()))
    new = with_version_ids(client.spec, new_ids)
    for database in filter(list_password_variables, services.values()):
        # carry_passwords.py judges the passwords that this very version replaces.
        present = {account.password for account in list_accounts(tx, database).values()}
        for name, account in search.iter_former_accounts(with_version_ids(database, new_ids)):
            if account.password not in present:
                for copy in search.find_returning_copies(client.spec, new, account):
                    yield database, name, copy.title


def check_undeclared_database(tx: Transaction, old: Service, new: ServiceSpec) -> list[str]:
    """Return the warning for a database without a recipe, whose server keeps its password.

    Its user may have changed the password by hand, but does not expect to after a lost recipe.
    Errors:  InvalidSpec if the recipe is lost.
    """
    if DATABASE.is_set(new.Labels):
        return []
    saved = get_deployed_snapshot(tx, new.Labels.get(NAMESPACE_LABEL, "")).services.get(new.Name)
    lost_kind = saved.spec.Labels.get(DATABASE.name) if saved else None
    labels = old.spec.Labels | ({DATABASE.name: lost_kind} if lost_kind else {})
    if (change := compare_databases(tx, replace(old.spec, Labels=labels), new)) is None:
        return []
    names = [
        name
        for name in change.settings
        if name.endswith("PASSWORD") and not is_last_password(tx, old, name, change.after[name])
    ]
    if not names:
        return []
    if not lost_kind:
        return [
            f"the database {new.Name} reads {', '.join(names)} only at its first start, so its "
            f"server keeps its password: change that by hand, or declare it with {DATABASE}"
        ]
    problem = (
        f"the database {new.Name} has lost its label {DATABASE} in an update outside a deploy, so "
        f"its server would keep the old {', '.join(names)}: restore the label with `skep deploy`"
    )
    if keeps_old_behavior(tx, new, LOST_RECIPE_PASSWORDS):
        return [problem]
    raise InvalidSpec(f"{problem}, and repeat this command")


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
