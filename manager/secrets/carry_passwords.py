"""Carry a declared database's new password into the other secrets of its stack that have it.

Nothing records that two secrets belong together. Each rotation and rollback searches the stack
again, so a secret that a user has edited since keeps that edit.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import product
from typing import NamedTuple

from msgspec.structs import replace

from manager.orchestrator.claims.core.hazards import runs_database
from manager.orchestrator.core.database_passwords import (
    list_password_variables,
    with_newest_versions,
)
from manager.orchestrator.core.spec_versions import with_version_ids
from manager.secrets.core.label_references import check_new_version
from manager.secrets.core.password_rotation import (
    list_carrying_secrets,
    list_databases_reading,
    list_neighbors,
)
from manager.secrets.core.usage import get_specs_by_role, list_running_specs, list_services_using
from manager.secrets.core.validate import check_secret_spec
from manager.secrets.core.versions import make_current
from manager.state.core.secret_references import list_secret_and_config_ids, references_any
from manager.state.core.tables import SECRETS
from manager.state.core.transaction import Transaction
from manager.state.objects.config import Config
from manager.state.objects.owners import get_owner
from manager.state.objects.secret import Secret
from manager.state.objects.service import Service
from manager.state.queries.password_copies import PasswordCopy, PasswordSearch
from manager.state.queries.scopes import find_scope
from manager.state.queries.secret_versions import (
    get_original_name,
    is_older_version,
    list_stored_versions,
    list_versions,
)
from manager.state.queries.specs_in_use import specs_in_use
from manager.state.queries.stacks import keeps_old_behavior
from skep.api.access.fields.references import ListedKind, may_reference
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.behavior_changes.v0_6 import CARRIED_PASSWORDS
from skep.api.cluster_errors import InvalidSpec
from skep.api.env_files import parse_env_secret, replace_variable
from skep.api.errors import InvalidArgument, PermissionDenied
from skep.api.ids import new_object_id
from skep.api.labels.secret_variables import VariableSource
from skep.api.labels.table.secrets import ROTATE, SEALED
from skep.api.password_places import Account
from skep.api.types.deploys.contents import Cause
from skep.api.types.services import ServiceSpec


class Initiator(NamedTuple):
    """The origin of a new version.

    rights:       a user's rights; None for the leader, which stays within the database's scope.
    editable_id:  a version of this transaction whose other variables may change too.
    """

    rights: Rights | Unrestricted | None = None
    editable_id: str = ""


class CarriedPasswords(NamedTuple):
    """The current versions of the secrets with a copy, and the names of those that have changed."""

    versions: list[Secret]
    changed_names: list[str]
    warnings: list[str]


def carry_passwords(
    tx: Transaction,
    versions: Sequence[Secret | Config],
    author: str,
    initiator: Initiator,
    *,
    is_new: bool,
) -> CarriedPasswords:
    """Store the secrets that must change with `versions`. Call this before any service changes.

    Errors:  InvalidSpec or PermissionDenied if a service would keep the former password.
    """
    carrier = _Carrier(tx, initiator, versions)
    ids = {other.id for version in versions for other in _list_all_versions(tx, version)}
    for database in list_databases_reading(tx, ids):
        carrier.search(database, is_new=is_new)
    return carrier.store(author)


def _list_all_versions(tx: Transaction, version: Secret | Config) -> Sequence[Secret | Config]:
    name = get_original_name(version)
    if isinstance(version, Secret):
        return list_versions(tx.secrets, name)
    return list_versions(tx.configs, name)


@dataclass
class _Carrier:
    """Collects the new data of each secret, and stores it only once every copy can change."""

    tx: Transaction
    initiator: Initiator
    versions: Sequence[Secret | Config]
    data_by_id: dict[str, bytes] = field(default_factory=dict)
    warnings: list[str] = field(default_factory=list)

    @property
    def is_rollback(self) -> bool:
        records = self.versions[0].records
        return bool(records) and records[-1].cause is Cause.ROLLBACK

    def search(self, database: Service, *, is_new: bool) -> None:
        """Change the copies of a database's former passwords. Errors: as `carry_passwords`."""
        tx, services = self.tx, list_neighbors(self.tx, database)
        search = PasswordSearch(tx, (with_newest_versions(tx, s.spec) for s in services))
        accounts = [*dict.fromkeys(self._iter_accounts(search, database, is_new=is_new))]
        is_enforced = not keeps_old_behavior(tx, database.spec, CARRIED_PASSWORDS)
        hidden = [service for service in services if not self._may_read(service)]
        if hidden and accounts and is_enforced:  # whatever their content, which stays secret
            raise PermissionDenied(
                f"cannot look for the password of {database.spec.Name} in service "
                f"{hidden[0].spec.Name}, which has a secret or config that you may not use: ask "
                "an administrator"
            )
        specs = [spec for s in services if s not in hidden for spec in self._list_specs(s)]
        problems: dict[str, None] = {}
        for spec, account in product(specs, accounts):
            for copy in search.find_copies(spec, account):
                verb = "has" if copy.is_certain else "may have"
                problem = f"service {spec.Name} {verb} the password of {database.spec.Name}"
                if is_enforced and self._undo(search, database, spec, copy, account):
                    continue
                if not is_enforced:
                    self.warnings.append(
                        f"{problem} in {copy.title}, which does not change, and the old password "
                        f"stops working. After `skep compatibility set {CARRIED_PASSWORDS.level}`, "
                        "a rotation changes such a copy too, or is refused"
                    )
                elif self.is_rollback and not copy.is_certain:
                    self.warnings.append(f"{problem} in {copy.title}, which does not change")
                elif obstacle := self._change(search, database, spec, copy, account):
                    problems[f"{problem} in {copy.title}, {obstacle}"] = None
        if problems:
            raise InvalidSpec(
                f"{'; '.join(problems)}. Nothing has changed: deploy the new password together "
                "with each such place, or let the service read the database's secret"
            )
        self._reject_unreached(database, services if accounts and is_enforced else ())
        if not is_new and not hidden:  # a client may have returned to its older version alone
            self.data_by_id = {
                secret.id: secret.spec.Data
                for secret in list_carrying_secrets(tx, self.versions[0])
            } | self.data_by_id

    def _list_specs(self, service: Service) -> list[ServiceSpec]:
        """Return the spec with the current versions, the specs in use, and those of the tasks."""
        specs = [with_newest_versions(self.tx, service.spec), *specs_in_use(self.tx, service)]
        return specs + [spec for spec in list_running_specs(self.tx, service) if spec not in specs]

    def _reject_unreached(self, database: Service, services: Sequence[Service]) -> None:
        """Reject a changing secret that tasks have, though their service would get no update."""
        tx = self.tx
        changing = (*self.versions, *map(tx.secrets.require, self.data_by_id))
        ids = {other.id for version in changing for other in _list_all_versions(tx, version)}

        def uses_any(specs: Iterable[ServiceSpec]) -> bool:
            return any(references_any(spec.TaskTemplate, ids) for spec in specs)

        for service in services:
            is_updated = uses_any(get_specs_by_role(tx, service).values())
            if not is_updated and uses_any(list_running_specs(tx, service)):
                raise InvalidSpec(
                    f"service {service.spec.Name} has the password of {database.spec.Name} only in "
                    "tasks that its update has not replaced, and which would be locked out: first "
                    "finish or undo that update"
                )

    def _iter_accounts(
        self, search: PasswordSearch, database: Service, *, is_new: bool
    ) -> Iterator[Account]:
        yield from search.list_replaced_accounts(database.spec).values()
        # The database may have rolled back by itself, while the copies have the version before.
        previous_ids = {
            version.id: others[-2].id
            for version in self.versions
            if is_new and len(others := _list_all_versions(self.tx, version)) > 1
        }
        previous = with_version_ids(with_newest_versions(self.tx, database.spec), previous_ids)
        yield from search.list_replaced_accounts(previous).values()

    def _undo(
        self,
        search: PasswordSearch,
        database: Service,
        spec: ServiceSpec,
        copy: PasswordCopy,
        account: Account,
    ) -> bool:
        """In a rollback, restore the version from which a rotation has made a copy, if any.

        The former password may need escapes that Skep could not write.
        """
        source = copy.source if self.is_rollback else None
        secret = self.tx.secrets.get(source.id) if source else None
        if (
            not (source and secret)
            or is_older_version(secret)
            or self._find_obstacle(database, secret)
        ):
            return False
        rotation = replace(
            account, password=account.replacement, replacement=account.password, is_shared=False
        )
        versions = list_versions(self.tx.secrets, secret.spec.Name)[:-1]
        for older, is_common in product(reversed(versions), (False, True)):
            with suppress(InvalidArgument):
                rotation = replace(rotation, is_common=is_common)
                data = search.rewrite(spec, source, older.spec.Data, rotation)
                if older.spec.Data != data == secret.spec.Data:
                    self.data_by_id[secret.id] = older.spec.Data
                    return True
        return False

    def _change(
        self,
        search: PasswordSearch,
        database: Service,
        spec: ServiceSpec,
        copy: PasswordCopy,
        account: Account,
    ) -> str:
        """Give a copy the new password; return the obstacle, or ""."""
        if not copy.is_certain:
            return "where Skep cannot tell it from an equal value"
        if copy.source is None or copy.source.kind != "secret":
            return "which only a deploy can change"
        used = self.tx.secrets.require(copy.source.id)
        current = self.tx.secrets.find(name=get_original_name(used))
        if current and current.id == self.initiator.editable_id and current != used:
            return self._rewrite_variable(search, spec, copy, current, account)
        if current != used:
            return self._follow_current(search, spec, used, current, account)
        return self._find_obstacle(database, used) or self._rewrite(
            search, spec, copy.source, account
        )

    def _rewrite(
        self, search: PasswordSearch, spec: ServiceSpec, source: VariableSource, account: Account
    ) -> str:
        data = self.data_by_id.get(source.id) or self.tx.secrets.require(source.id).spec.Data
        try:
            self.data_by_id[source.id] = search.rewrite(spec, source, data, account)
        except InvalidArgument as error:
            return f"but {error.message}"
        return ""

    def _rewrite_variable(
        self,
        search: PasswordSearch,
        spec: ServiceSpec,
        copy: PasswordCopy,
        edited: Secret,
        account: Account,
    ) -> str:
        """Encode the password in a variable that refers to it, as `${POSTGRES_PASSWORD}` does."""
        former = list_versions(self.tx.secrets, edited.spec.Name)[-2]
        if not copy.variable or copy.source is None or copy.source.id != former.id:
            return ""
        try:
            wanted = parse_env_secret(search.rewrite(spec, copy.source, former.spec.Data, account))
            data = self.data_by_id.get(edited.id, edited.spec.Data)
            self.data_by_id[edited.id] = replace_variable(
                data, copy.variable, wanted[copy.variable]
            )
        except InvalidArgument as error:
            return f"but {error.message}"
        return ""

    def _follow_current(
        self,
        search: PasswordSearch,
        spec: ServiceSpec,
        used: Secret,
        current: Secret | None,
        account: Account,
    ) -> str:
        """Let a service with an older version take the current one, if that has the password."""
        if current is None:
            return "which has been removed"
        if current.id in {version.id for version in self.versions}:
            return ""
        followed = with_version_ids(spec, {used.id: current.id})
        renewed = replace(account, password=account.replacement, replacement="")
        if not any(current in search.list_secrets([followed], a) for a in (account, renewed)):
            return f"but uses an older version: run `skep secret rollback {current.spec.Name}`"
        self.data_by_id.setdefault(current.id, current.spec.Data)
        return ""

    def _find_obstacle(self, database: Service, secret: Secret) -> str:
        """Return why a secret's data must stay as it is; "" if it may change."""
        spec = secret.spec
        if secret.id in {version.id for version in self.versions}:
            is_editable = secret.id == self.initiator.editable_id
            return "" if is_editable else "whose new content still has it"
        ids = {version.id for version in list_versions(self.tx.secrets, spec.Name)}
        users = list_services_using(self.tx, ids)
        users = [user for user in users if references_any(user.spec.TaskTemplate, ids)]
        is_fixed = ROTATE.is_set(spec.Labels) and not ROTATE.read(spec.Labels)
        obstacles = {
            "which a driver supplies": spec.Driver is not None,
            "which is a template": bool(spec.Templating and spec.Templating.Name),
            "which is sealed, so that its file would be outdated": SEALED.is_set(spec.Labels),
            f"whose label {ROTATE} forbids a change": is_fixed,
            "which lies outside this rotation's rights": not self._may_change(database, secret),
            "which another stack uses too": any(get_owner(u) != get_owner(database) for u in users),
            # Such a server would keep the password, while its clients got the new one.
            "which an undeclared database uses too": any(
                runs_database(user.spec) and not list_password_variables(user.spec)
                for user in users
            ),
        }
        return next((reason for reason, applies in obstacles.items() if applies), "")

    def _may_read(self, service: Service) -> bool:
        """Return whether the user may replace or mount each secret and config of a service."""
        rights, stack = self.initiator.rights, get_owner(service)
        if rights is None or rights is UNRESTRICTED:
            return True
        specs = self._list_specs(service)
        ids = {id_ for spec in specs for id_ in list_secret_and_config_ids(spec.TaskTemplate)}
        for stored in list_stored_versions(self.tx, ids):
            kind: ListedKind = "secret" if isinstance(stored, Secret) else "config"
            name, owner = get_original_name(stored), get_owner(stored)
            is_listed = may_reference(rights.scopes, stack, kind, name, owner)
            may_mount = is_listed and rights.allows("use", kind, stack)
            if not (may_mount or rights.allows("update", kind, owner)):
                return False
        return True

    def _may_change(self, database: Service, secret: Secret) -> bool:
        if (rights := self.initiator.rights) is None:
            return find_scope(self.tx, secret) == find_scope(self.tx, database)
        return rights is UNRESTRICTED or rights.allows("update", "secret", get_owner(secret))

    def store(self, author: str) -> CarriedPasswords:
        """Store the collected data. Errors: InvalidSpec, Conflict."""
        carried = CarriedPasswords([], [], [*dict.fromkeys(self.warnings)])
        for secret_id, data in self.data_by_id.items():
            secret = self.tx.secrets.require(secret_id)
            if data != secret.spec.Data:
                secret = self._store_version(secret, data, author)
                if secret.id != secret_id:
                    carried.changed_names.append(secret.spec.Name)
            carried.versions.append(secret)
        carried.changed_names.sort()
        return carried

    def _store_version(self, current: Secret, data: bytes, author: str) -> Secret:
        tx, spec = self.tx, replace(current.spec, Data=data)
        check_secret_spec(spec)
        if current.id == self.initiator.editable_id:
            return tx.secrets.update(replace(current, spec=spec))
        version, cause = Secret(id=new_object_id(), spec=spec), Cause.ROTATED
        # Tasks that still have an older version with this data need no replacement.
        for older in list_versions(tx.secrets, spec.Name) if self.is_rollback else ():
            if replace(older.spec, Name=spec.Name, Labels=spec.Labels) == spec:
                version, cause = tx.secrets.require(older.id), Cause.ROLLBACK
        stored = make_current(tx, SECRETS, version, spec.Labels, author=author, cause=cause)
        check_new_version(tx, stored)
        return stored
