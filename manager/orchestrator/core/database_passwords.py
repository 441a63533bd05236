"""Find the passwords of declared databases, and the clients that have them.

A *client* is a service with a secret from which the database takes a password, or with a copy of
that password in another secret. It depends on that database, with or without `skep.depends_on`
(dependencies.py).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from functools import partial

from msgspec.structs import replace

from manager.state.core.query import View
from manager.state.core.secret_references import list_secret_and_config_ids, replace_version_ids
from manager.state.core.transaction import Transaction
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.password_copies import PasswordSearch, list_accounts
from manager.state.queries.secret_versions import find_newest_versions, get_original_name
from manager.state.queries.stacks import keeps_old_behavior
from manager.state.queries.targets import is_target
from manager.state.queries.variables import read_variables
from skep.api.behavior_changes.v0_6 import CARRIED_PASSWORDS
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


def with_newest_versions(state: View | Transaction, spec: ServiceSpec) -> ServiceSpec:
    """Return a spec with the current version of each secret and config."""
    newest = find_newest_versions(state, spec.TaskTemplate)
    template = replace_version_ids(spec.TaskTemplate, {id_: v.id for id_, v in newest.items()})
    return replace(spec, TaskTemplate=template)


def changes_client_password(
    state: View | Transaction, client: Service, old: TaskSpec, new: TaskSpec
) -> bool:
    """Return whether a client's new secrets have another password of a database."""
    return any(
        _read_client_passwords(state, database, client, old)
        != _read_client_passwords(state, database, client, new)
        for database in _iter_databases(state, client, new)
    )


def list_databases(state: View | Transaction, client: Service) -> list[Service]:
    """Return the databases whose passwords a service has. A database is no client."""
    databases = [*_iter_databases(state.unfiltered, client, client.spec.TaskTemplate)]
    return [] if databases and list_password_variables(client.spec) else databases


def would_lock_out(state: View | Transaction, database: Service, client: Service) -> bool:
    """Return whether a client's update brings a password that its database does not accept."""
    state = state.unfiltered
    read = partial(_read_client_passwords, state, database, client)
    wanted = read(client.spec.TaskTemplate)
    if client.job is not None or wanted in _list_accepted_passwords(state, database):
        return False
    tasks = state.tasks.by(service=client.id)
    old = {t.spec_version: t.spec for t in tasks if t.desired_state <= TaskState.RUNNING}
    return any(read(spec) != wanted for spec in old.values())


def describe_lockout_wait(state: View | Transaction, database: Service, client: Service) -> str:
    """Say what a client awaits while `would_lock_out` holds."""
    state, spec = state.unfiltered, database.spec
    wanted = _read_client_passwords(state, database, client, client.spec.TaskTemplate)
    templates = (spec.TaskTemplate, with_newest_versions(state, spec).TaskTemplate)
    if any(wanted == _read_passwords(state, spec, template) for template in templates):
        return f"{spec.Name} to accept the new password"
    return f"the present password of {spec.Name}, since the update has a former one"


def is_locked_out(state: View | Transaction, client: Service, task: TaskSpec) -> bool:
    """Return whether a database has replaced the password that a client's task has."""
    state = state.unfiltered
    for database in _iter_databases(state, client, task):
        accepted = _list_accepted_passwords(state, database)
        if accepted and _read_client_passwords(state, database, client, task) not in accepted:
            return True
    return False


def _iter_databases(
    state: View | Transaction, client: Service, template: TaskSpec
) -> Iterator[Service]:
    databases = state.services.by(label=DATABASE.name)
    names = _map_versions(state, list_secret_and_config_ids(template)) if databases else {}
    for database in databases if names else ():
        spec, replicated = database.spec, database.spec.Mode.Replicated
        is_idle = not replicated or replicated.Replicas == 0 or database.is_removed
        if is_idle and database.id != client.id:
            continue
        own = _map_versions(state, list_password_ids(spec.TaskTemplate, spec.Labels))
        if names.keys() & own or (own and any(_iter_copies(state, database, client, template))):
            yield database


def _iter_copies(
    state: View | Transaction, database: Service, client: Service, template: TaskSpec
) -> Iterator[tuple[str, str]]:
    """Yield the variable and value of each recent password of which a client has a copy."""
    if get_owner(client) != get_owner(database) or list_password_variables(client.spec):
        return
    if keeps_old_behavior(state, database.spec, CARRIED_PASSWORDS):
        return
    spec = database.spec
    specs = [spec, with_newest_versions(state, spec), database.previous_spec or spec]
    specs += [replace(spec, TaskTemplate=t.spec) for t in state.tasks.by(service=database.id)]
    by_secrets = {(*list_secret_and_config_ids(s.TaskTemplate),): s for s in reversed(specs)}
    declared = state.services.by(label=DATABASE.name)
    search = PasswordSearch(state, (s.spec for s in declared if get_owner(s) == get_owner(client)))
    holder = replace(client.spec, TaskTemplate=template)
    accounts = (item for s in by_secrets.values() for item in list_accounts(state, s).items())
    for variable, account in dict.fromkeys(accounts):
        if search.list_secrets([holder], account):
            yield variable, account.password


def _read_client_passwords(
    state: View | Transaction, database: Service, client: Service, template: TaskSpec
) -> list[str]:
    """Return `_read_passwords`, with each copy that differs from the database's own value."""
    spec = database.spec
    passwords = _read_passwords(state, spec, template)
    for variable, copy in _iter_copies(state, database, client, template):
        if variable in (variables := list_password_variables(spec)) and (
            copy != read_variables(state, spec).get(variable)
        ):
            passwords[variables.index(variable)] = copy
    return passwords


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
