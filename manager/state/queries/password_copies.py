"""Find the copies of a declared database's passwords in the other services of its stack.

A *copy* is a password outside the database's own secret or variable, as in a URL. Rotations,
the order of updates and a deploy's plan all ask here.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from functools import cached_property
from itertools import islice
from typing import Final, NamedTuple

from msgspec.structs import replace

from manager.state.core.query import View
from manager.state.core.secret_references import replace_version_ids
from manager.state.core.transaction import Transaction
from manager.state.objects.config import Config
from manager.state.objects.secret import Secret
from manager.state.queries.scopes import get_short_name
from manager.state.queries.secret_versions import get_original_name, list_older_versions
from manager.state.queries.variables import read_variables
from skep.api.env_files import parse_env_secret, replace_variable
from skep.api.errors import InvalidArgument
from skep.api.labels.secret_variables import (
    VariableSource,
    find_env_files,
    find_source,
    find_sources,
    list_sources,
)
from skep.api.password_places import (
    Account,
    Syntax,
    Text,
    find_places,
    list_login_settings,
    replace_password,
)
from skep.api.recipes.declared import find_database
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.services import ServiceSpec


class _Login(NamedTuple):
    """The user of a password: the value of one of the variables, or else one of the defaults."""

    keywords: str
    variables: tuple[str, ...] = ()
    defaults: tuple[str, ...] = ()


_ANY_DATABASE: Final = "(?<![a-z])db|database|datasource|jdbc"
_MYSQL: Final = f"{_ANY_DATABASE}|mysql|maria"
_MYSQL_ROOT: Final = _Login(_MYSQL, defaults=("root",))
_MYSQL_USER: Final = _Login(_MYSQL, ("MARIADB_USER", "MYSQL_USER"))
LOGINS: Final = {
    "POSTGRES_PASSWORD": _Login(
        f"{_ANY_DATABASE}|postgres|(?<![a-z])pg", ("POSTGRES_USER",), ("postgres",)
    ),
    "MYSQL_ROOT_PASSWORD": _MYSQL_ROOT,
    "MARIADB_ROOT_PASSWORD": _MYSQL_ROOT,
    "MYSQL_PASSWORD": _MYSQL_USER,
    "MARIADB_PASSWORD": _MYSQL_USER,
    "MONGO_INITDB_ROOT_PASSWORD": _Login(f"{_ANY_DATABASE}|mongo", ("MONGO_INITDB_ROOT_USERNAME",)),
    "REDISCLI_AUTH": _Login("redis|valkey", defaults=("", "default")),
}
"""The login of each variable in a recipe's `passwords`."""

_MAX_COPIES_PER_FILE: Final = 20
_UNCOMMON: Final = re.compile(r".{16,}|(?=.*\d)(?=.*\D).{8,}", re.DOTALL)


class PasswordCopy(NamedTuple):
    """A place of a service that has a password.

    title:       names the place in a message, as in `the secret shop_database_url`.
    is_certain:  false if the value there may also be something else.
    source:      the secret or config that has the copy; None if the spec itself has it.
    variable:    the variable that has the copy, in the spec or in an env file.
    """

    title: str
    is_certain: bool
    source: VariableSource | None = None
    variable: str = ""


def list_accounts(state: View | Transaction, database: ServiceSpec) -> dict[str, Account]:
    """Return the accounts of a declared database, by the variables that have their passwords."""
    declared = find_database(database.TaskTemplate, database.Labels)
    variables = read_variables(state, database) if declared else {}
    passwords = declared.passwords if declared else ()
    hosts = _list_hosts(database)
    names = {*hosts, *(v for name, v in variables.items() if name not in passwords)}
    accounts = {}
    for name in filter(variables.get, passwords):
        login, password = LOGINS[name], variables[name]
        users = [*filter(None, map(variables.get, login.variables))][:1] or login.defaults
        accounts[name] = Account(
            password=password,
            users=frozenset(users),
            hosts=hosts,
            keywords=login.keywords,
            is_common=password in names or not _UNCOMMON.fullmatch(password),
        )
    return accounts


def _list_hosts(database: ServiceSpec) -> frozenset[str]:
    short_name = get_short_name(database.Name, database.Labels.get(NAMESPACE_LABEL, ""))
    aliases = (alias for network in database.TaskTemplate.Networks for alias in network.Aliases)
    names = {name.lower() for name in (database.Name, short_name, *aliases) if name}
    return frozenset(names | {f"tasks.{name}" for name in names})


class PasswordSearch:
    """Searches the services of one stack. `specs` must have its databases, after any change."""

    def __init__(self, state: View | Transaction, specs: Iterable[ServiceSpec]) -> None:
        self._state = state
        self._databases = {
            spec.Name: (spec, database)
            for spec in specs
            if (database := find_database(spec.TaskTemplate, spec.Labels)) and database.passwords
        }

    def list_replaced_accounts(self, former: ServiceSpec) -> dict[str, Account]:
        """Return the accounts of a database's former spec that now have another password."""
        present = self._accounts.get(former.Name, {})
        kept = {a.password for accounts in self._accounts.values() for a in accounts.values()}
        replaced = {
            name: replace(old, replacement=present[name].password, is_shared=old.password in kept)
            for name, old in list_accounts(self._state, former).items()
            if name in present and present[name].password != old.password
        }
        # MySQL's two users may read one secret, and a client may be either of them.
        users: dict[tuple[str, str], frozenset[str]] = {}
        for account in replaced.values():
            key = account.password, account.replacement
            users[key] = users.get(key, frozenset()) | account.users
        return {n: replace(a, users=users[a.password, a.replacement]) for n, a in replaced.items()}

    def iter_former_accounts(self, database: ServiceSpec) -> Iterator[tuple[str, Account]]:
        """Yield each replaced password that an older version has, with the name of its secret."""
        for source in list_sources(database.TaskTemplate):
            if (name := self._get_name(source)) in self._own_variables:
                for older in list_older_versions(self._state.secrets, name):
                    template = replace_version_ids(database.TaskTemplate, {source.id: older.id})
                    former = self.list_replaced_accounts(replace(database, TaskTemplate=template))
                    yield from ((name, account) for account in former.values())

    def find_copies(self, spec: ServiceSpec, account: Account) -> list[PasswordCopy]:
        """Return the copies in a service's secrets, configs, variables and commands."""
        if spec.Name in self._databases:
            return []
        container = spec.TaskTemplate.ContainerSpec or ContainerSpec()
        settings = list_login_settings("\n".join(container.Env))
        test = container.Healthcheck.Test if container.Healthcheck else []
        command = " ".join([*container.Command, *container.Args])
        copies = [
            _find_copy(f"the variable {name}", Text(value, (name,), settings), account, name)
            for name, _, value in (entry.partition("=") for entry in container.Env)
        ]
        copies.append(_find_copy("its command", Text(command, (), settings), account))
        copies.append(_find_copy("its health check", Text(" ".join(test or ()), ()), account))
        return [*self._find_in_files(spec, account), *filter(None, copies)]

    def find_returning_copies(
        self, old: ServiceSpec | None, new: ServiceSpec, account: Account
    ) -> list[PasswordCopy]:
        """Return the copies of a former password that a service gains, as from an outdated file."""
        return [
            copy
            for copy in self.find_copies(new, account)
            if copy.is_certain and (old is None or copy not in self.find_copies(old, account))
        ]

    def list_secrets(self, specs: Iterable[ServiceSpec], account: Account) -> list[Secret]:
        """Return the secrets of these services that certainly have a copy."""
        ids = [
            copy.source.id
            for spec in specs
            if spec.Name not in self._databases
            for copy in self._find_in_files(spec, account)
            if copy.is_certain and copy.source
        ]
        return [*filter(None, map(self._state.secrets.get, dict.fromkeys(ids)))]

    def _find_in_files(self, spec: ServiceSpec, account: Account) -> list[PasswordCopy]:
        copies: list[PasswordCopy] = []
        for source in list_sources(spec.TaskTemplate):
            if stored := self._get(source):
                title = f"the {source.kind} {get_original_name(stored)}"
                texts = self._iter_texts(spec, source, stored.spec.Data)
                found = filter(
                    None, (_find_copy(title, text, account, name) for name, text in texts)
                )
                copies += [c._replace(source=source) for c in islice(found, _MAX_COPIES_PER_FILE)]
        return copies

    def rewrite(
        self, spec: ServiceSpec, source: VariableSource, data: bytes, account: Account
    ) -> bytes:
        """Return a secret's data with the new password. Errors: InvalidArgument, with a reason."""
        for variable, text in [*self._iter_texts(spec, source, data)]:
            if (content := replace_password(text, account)) == text.content:
                continue
            if variable:
                data = replace_variable(data, variable, content)
            else:
                data = content.encode(errors="surrogateescape")
        return data

    def _iter_texts(
        self, spec: ServiceSpec, source: VariableSource, data: bytes
    ) -> Iterator[tuple[str, Text]]:
        """Yield a file's text, or each variable of an env file. A database's own are left out."""
        name, template = self._get_name(source), spec.TaskTemplate
        env = template.ContainerSpec.Env if template.ContainerSpec else []
        own = self._own_variables.get(name)
        if own is not None and not own:
            return
        if own or source in find_env_files(template, spec.Labels):
            with suppress(InvalidArgument):  # the service's admission reports it
                variables = parse_env_secret(data)
                settings = list_login_settings("\n".join([*map("=".join, variables.items()), *env]))
                for variable, value in variables.items():
                    if variable not in (own or ()):
                        yield variable, Text(value, (variable,), settings)
            return
        stack = spec.Labels.get(NAMESPACE_LABEL, "")
        names = [name, posixpath.basename(source.path)]
        names = [name.removeprefix(f"{stack}_") for name in names]
        names += [n for n, other in find_sources(template, spec.Labels).items() if other == source]
        for variable, _, path in (entry.partition("=") for entry in env):
            if variable.endswith("_FILE") and find_source(template, path) == source:
                names.append(variable.removesuffix("_FILE"))
        content = data.decode(errors="surrogateescape")
        yield "", Text(content, (*names,), list_login_settings("\n".join(env)))

    @cached_property
    def _accounts(self) -> Mapping[str, Mapping[str, Account]]:
        return {
            name: list_accounts(self._state, spec) for name, (spec, _) in self._databases.items()
        }

    @cached_property
    def _own_variables(self) -> Mapping[str, frozenset[str]]:
        """The databases' secrets by name: an env file's passwords, and none for a whole file."""
        own: dict[str, frozenset[str]] = {}
        for spec, database in self._databases.values():
            ids = database.list_password_source_ids()
            env_files = find_env_files(spec.TaskTemplate, spec.Labels)
            for source in (s for s in list_sources(spec.TaskTemplate) if s.id in ids):
                name, variables = self._get_name(source), database.passwords
                own[name] = own.get(name, frozenset()).union(
                    variables if source in env_files else ()
                )
        return own

    def _get(self, source: VariableSource) -> Secret | Config | None:
        return self._state.secrets.get(source.id) or self._state.configs.get(source.id)

    def _get_name(self, source: VariableSource) -> str:
        return get_original_name(stored) if (stored := self._get(source)) else source.name


def _find_copy(title: str, text: Text, account: Account, variable: str = "") -> PasswordCopy | None:
    places = find_places(text, account)
    is_certain = all(place.syntax is not Syntax.UNCLEAR for place in places)
    return PasswordCopy(title, is_certain, variable=variable) if places else None
