"""Find the passwords of declared databases, and the clients that have them.

A *client* is a service with a secret from which the database takes a password. It depends on that
database, with or without `skep.depends_on` (dependencies.py).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from msgspec.structs import replace

from manager.state.core.query import View
from manager.state.core.secret_references import list_secret_and_config_ids, replace_version_ids
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.secret_versions import get_original_name
from manager.state.queries.targets import is_target
from manager.state.queries.variables import read_variables
from skep.api.labels.table.databases import DATABASE
from skep.api.reasons.tasks import TaskReason
from skep.api.recipes.declared import find_database
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskSpec, TaskState


def list_password_variables(spec: ServiceSpec) -> tuple[str, ...]:
    """Return the variables whose values a service's server must accept."""
    database = find_database(spec.TaskTemplate, spec.Labels)
    return () if database is None else database.passwords


def list_managed_passwords(spec: ServiceSpec) -> tuple[str, ...]:
    """Return the variables whose values a service's tasks set in their server."""
    database = find_database(spec.TaskTemplate, spec.Labels)
    return database.passwords if database and database.sets_passwords else ()


def list_password_ids(template: TaskSpec, labels: Mapping[str, str]) -> set[str]:
    """Return the secrets and configs that may supply a declared database's passwords."""
    database = find_database(template, labels)
    return set() if database is None else database.list_password_source_ids()


def lacks_password(task: Task) -> bool:
    """Return whether a running task's server has not accepted the task's passwords."""
    return TaskReason.PASSWORD_NOT_SET in task.reasons


def changes_client_password(state: View | Transaction, old: TaskSpec, new: TaskSpec) -> bool:
    """Return whether a client's new secrets have another password of a database."""
    return any(
        _read_passwords(state, database.spec, old) != _read_passwords(state, database.spec, new)
        for database in _iter_databases(state, new)
    )


def list_databases(state: View | Transaction, client: Service) -> list[Service]:
    """Return the databases whose passwords a service has. A database is no client."""
    databases = [*_iter_databases(state.unfiltered, client.spec.TaskTemplate)]
    return [] if databases and list_password_variables(client.spec) else databases


def would_lock_out(state: View | Transaction, database: Service, client: Service) -> bool:
    """Return whether a client's update brings a password that its database does not accept."""
    state = state.unfiltered
    wanted = _read_passwords(state, database.spec, client.spec.TaskTemplate)
    if client.job is not None or wanted in _list_accepted_passwords(state, database):
        return False
    tasks = state.tasks.by(service=client.id)
    old = {t.spec_version: t.spec for t in tasks if t.desired_state <= TaskState.RUNNING}
    return any(_read_passwords(state, database.spec, spec) != wanted for spec in old.values())


def is_locked_out(state: View | Transaction, client: TaskSpec) -> bool:
    """Return whether a database has replaced the password that a client's task has."""
    state = state.unfiltered
    for database in _iter_databases(state, client):
        accepted = _list_accepted_passwords(state, database)
        if accepted and _read_passwords(state, database.spec, client) not in accepted:
            return True
    return False


def _iter_databases(state: View | Transaction, client: TaskSpec) -> Iterator[Service]:
    databases = state.services.by(label=DATABASE.name)
    names = _map_versions(state, list_secret_and_config_ids(client)) if databases else {}
    for database in databases if names else ():
        spec, replicated = database.spec, database.spec.Mode.Replicated
        shared = names.keys() & _map_versions(
            state, list_password_ids(spec.TaskTemplate, spec.Labels)
        )
        if shared and replicated and replicated.Replicas != 0 and not database.is_removed:
            yield database


def _list_accepted_passwords(state: View | Transaction, database: Service) -> list[list[str]]:
    """Return the passwords of each serving task whose server has accepted them."""
    return [
        _read_passwords(state, database.spec, task.spec)
        for task in state.tasks.by(service=database.id)
        if is_target(task) and not lacks_password(task)
    ]


def _map_versions(state: View | Transaction, ids: Iterable[str]) -> dict[str, str]:
    return {get_original_name(s): s.id for s in filter(None, map(state.secrets.get, ids))}


def _read_passwords(state: View | Transaction, spec: ServiceSpec, source: TaskSpec) -> list[str]:
    """Return the passwords that a database would have with the secrets' versions in `source`."""
    theirs = _map_versions(state, list_secret_and_config_ids(source))
    own = _map_versions(state, list_password_ids(spec.TaskTemplate, spec.Labels))
    new_ids = {id_: theirs.get(name, id_) for name, id_ in own.items()}
    template = replace_version_ids(spec.TaskTemplate, new_ids)
    variables = read_variables(state, replace(spec, TaskTemplate=template))
    # Only nodes get a driver's value, so each of its versions counts as another password.
    unknown = sorted(id_ for id_ in new_ids.values() if not state.secrets.require(id_).spec.Data)
    return [*(variables.get(name, "") for name in list_password_variables(spec)), *unknown]
