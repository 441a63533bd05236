"""Keep a secret's present value from a deploy or a rollback that would bring back an earlier one.

A snapshot's `contents` are its secret and config versions.
"""

from __future__ import annotations

from collections.abc import Collection

from msgspec.structs import replace

from manager.gateway.core.offline_nodes import find_password_secret
from manager.orchestrator.core.database_passwords import list_managed_passwords, list_password_ids
from manager.orchestrator.core.kept_secrets import list_secret_references
from manager.secrets.complete_spec import keeps_value
from manager.secrets.core.expiry import inherit_labels
from manager.secrets.core.revocations import has_revoked_data, reject_revoked_data
from manager.secrets.core.usage import list_services_using
from manager.secrets.core.variables import (
    differs_only_in_settings,
    join_variable_names,
    list_changed_variables,
    list_reverted_credentials,
)
from manager.secrets.core.versions import find_superseded_version, list_reverted_variables
from manager.secrets.sources import find_source
from manager.stacks.core.changeset import Changeset
from manager.stacks.core.hotfix import find_in_progress, is_replaced_by_active_deploy
from manager.stacks.core.remarks import Remark
from manager.stacks.credentials.decision import Decision, Evidence, decide, describe_guess
from manager.state.core.transaction import Transaction
from manager.state.objects.secret import Secret
from manager.state.objects.service import Service
from manager.state.objects.stack import SavedContent, SavedService, StackSnapshot
from manager.state.queries.image_registry import get_registry
from manager.state.queries.password_copies import PasswordSearch, list_accounts
from manager.state.queries.secret_versions import (
    find_newest_versions,
    get_number,
    get_original_name,
    list_older_versions,
)
from manager.state.queries.stacks import list_services
from skep.api.errors import Conflict
from skep.api.labels.secret_variables import find_env_files
from skep.api.labels.table.http_options import HTTP_BASIC_AUTH
from skep.api.labels.table.secrets import SEALED, SealedForm
from skep.api.types.deploys.hazards import HazardKind
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import ServiceSpec, UpdateState

DATABASE_HINT = "change it in the server too, unless that is a declared database"
SEALED_REMEDY = "seal the present value, or take its line from Git"

_PLAIN_REMEDY = "put the present value into the file, or declare the secret `external`"


def keep_rotated_value(changeset: Changeset, current: Secret, spec: SecretSpec) -> SecretSpec:
    """Return the secret spec to deploy, keeping the current value if the stack file's is stale.

    Errors:  Conflict if an edited env file still contains a value that has been rotated.
    """
    tx, name = changeset.tx, current.spec.Name
    is_sealed = SEALED.is_set(spec.Labels)
    if is_sealed and changeset.rules.applies_sealed_files:
        return spec
    is_stack_file_value = (
        spec.Driver is None and bool(spec.Data) and changeset.owns(current.spec.Labels)
    )
    stale_version = (
        find_superseded_version(tx.secrets, current, spec.Data) if is_stack_file_value else 0
    )
    if not stale_version:
        if is_stack_file_value and not is_sealed:
            _reject_stale_variables(changeset, current, spec)
        return spec
    is_protected = (
        is_sealed or changeset.rules.keeps_secrets
    ) and not is_replaced_by_active_deploy(tx, changeset.stack, current, spec.Data)
    if _decide(changeset, current, spec.Data, is_protected=is_protected) is Decision.RESTORE:
        return spec
    way_back = "To return to the outdated value, add --restore-secrets"
    if has_revoked_data(tx, changeset.stack, spec.Data):
        way_back = "The outdated value is revoked"
    _add_hazard(
        changeset,
        f"secret {name}",
        f"the file's value is outdated and is not deployed: it matches version {stale_version}. "
        f"The services keep the present value, version {get_number(tx.secrets, current)}",
        f"{SEALED_REMEDY if is_sealed else _PLAIN_REMEDY}. {way_back}",
    )
    if current.spec.Driver is not None:  # keep the current labels, which configure the driver
        return current.spec
    labels = inherit_labels(spec.Labels, current.spec.Labels)
    return replace(current.spec, Labels=labels)


def keep_credentials(changeset: Changeset, snapshot: StackSnapshot) -> StackSnapshot:
    """Return a rollback target, updated to use the current secrets and registry credentials.

    If the rollback is meant to restore earlier secrets, return the target unchanged.
    """
    evidence = Evidence.VALID if changeset.rules.keeps_secrets else Evidence.SUSPECT
    if decide(evidence, changeset.restores_secrets) is Decision.RESTORE:
        return snapshot
    return replace(
        snapshot,
        contents=[_keep_secret(changeset, saved) for saved in snapshot.contents],
        services={name: _keep_registry_auth(changeset, s) for name, s in snapshot.services.items()},
    )


def add_secret_hazard(
    changeset: Changeset, current: Secret, new: Secret, *, is_sealed_file: bool
) -> None:
    """Remark on a change of a secret's value. Call this before the change is written.

    is_sealed_file:  the value is from a sealed file, whose earlier values sealed.py judges.
    """
    tx, name = changeset.tx, current.spec.Name
    if current.spec.Data and current.spec.Data == new.spec.Data:
        return
    number = get_number(tx.secrets, current)
    if _changes_only_settings(changeset, current, new.spec.Data):
        return
    may_be_stale = new.spec.Data and not (is_sealed_file and changeset.rules.applies_sealed_files)
    if earlier_version := may_be_stale and find_superseded_version(
        tx.secrets, current, new.spec.Data
    ):
        message = (
            f"its rotation is undone: the present value, version {number}, is replaced with the "
            f"earlier value of version {earlier_version}, which may be revoked or leaked"
        )
        remedy = "add --keep-secrets to keep the present value"
        if changeset.restores_secrets:
            remedy = "replace --restore-secrets with --keep-secrets to keep the present value"
        elif not (changeset.rules.keeps_secrets or find_in_progress(tx, changeset.stack)):
            remedy += (
                f"; a deploy with {changeset.rules.defaults_flag} makes that the stack's default"
            )
        elif has_rotation_failed(changeset, current, new.spec.Data):
            message = (
                f"its rotation has failed: it returns to the value of version {earlier_version}"
            )
        _add_hazard(changeset, f"secret {name}", message, remedy)
    elif not (
        _is_read_by_gateway_only(tx, current)
        or _is_database_password(tx, current)
        or _changes_only_copies(changeset, current, new.spec.Data)
    ):
        changeset.remarks.append(_describe_new_value(changeset, current, new))


def _is_read_by_gateway_only(tx: Transaction, current: Secret) -> bool:
    return not _list_consumers(tx, current) and current.id in list_guard_ids(tx)


def _describe_new_value(changeset: Changeset, current: Secret, new: Secret) -> Remark:
    tx = changeset.tx
    stateful_services = [
        service.spec.Name
        for service in _list_consumers(tx, current)
        if has_persistent_data(service.spec) and changeset.owns(service.spec.Labels)
    ]
    consumer = f"the data of {', '.join(stateful_services)}" if stateful_services else "a server"
    has_variables = is_env_file(tx, current) and current.spec.Data and new.spec.Data
    names = list_changed_variables(current.spec.Data, new.spec.Data) if has_variables else []
    variables_note = f" (variables: {join_variable_names(names)})" if names else ""
    message = f"its value changes{variables_note}, and {consumer} may still have the old one"
    remedy = f"if it is a password, {DATABASE_HINT}"
    if changeset.restores_secrets is not False and current.id not in list_guard_ids(tx):
        remedy += ". If the deploy fails, the value goes back unless you add --keep-secrets"
    return describe_guess(changeset.rules, f"secret {current.spec.Name}", message, remedy)


def _reject_stale_variables(changeset: Changeset, current: Secret, spec: SecretSpec) -> None:
    """Reject a plain env file that has both new edits and credentials from before a rotation."""
    tx, data = changeset.tx, spec.Data
    decision = decide(Evidence.VALID, changeset.restores_secrets, can_keep=False)
    if data == current.spec.Data or decision is not Decision.REFUSE or not is_env_file(tx, current):
        return
    older = list_older_versions(tx.secrets, current.spec.Name)
    names = list_reverted_variables(tx.secrets, current, data)
    if not names or any(has_rotation_failed(changeset, current, v.spec.Data) for v in older):
        return
    reject_revoked_data(tx, changeset.stack, data)  # no flag brings such a value back
    if not changeset.rules.refuses_stale_variables:
        certain = list_reverted_credentials(older, current, data)
        if guessed := [name for name in names if name not in certain]:
            warning = (
                f"secret {spec.Name} returns to values that were replaced "
                f"({join_variable_names(guessed)}): if they are credentials, put the present "
                "values into the file"
            )
            changeset.remarks.append(Remark.warning("", warning))
        names = [name for name in names if name in certain]
    if names:
        raise Conflict(
            f"its file has values that a rotation has replaced ({join_variable_names(names)}): "
            "put the present values into the file, or add --restore-secrets to return to the old "
            "ones"
        )


def _changes_only_settings(changeset: Changeset, current: Secret, data: bytes) -> bool:
    """Return whether an env file may go back like code, since it keeps all its credentials."""
    return (
        changeset.rules.restores_settings_in_secrets
        and changeset.restores_secrets is None
        and is_env_file(changeset.tx, current)
        and differs_only_in_settings(current.spec.Data, data)
    )


def _is_database_password(tx: Transaction, current: Secret) -> bool:
    """Return whether a declared database reads a secret. checks/passwords.py judges those."""
    specs = (s.spec for s in _list_consumers(tx, current) if list_managed_passwords(s.spec))
    is_source = any(current.id in list_password_ids(s.TaskTemplate, s.Labels) for s in specs)
    return is_source and not is_env_file(tx, current)


def _changes_only_copies(changeset: Changeset, current: Secret, data: bytes) -> bool:
    """Return whether all changes of a secret are in the places of passwords that Skep sets."""
    tx = changeset.tx
    if not changeset.rules.searches_passwords:
        return False
    specs = [service.spec for service in list_services(tx, changeset.stack)]
    search, consumers = PasswordSearch(tx, specs), _list_consumers(tx, current)
    variables = {name for s in consumers for name in list_managed_passwords(s.spec)}
    variables |= {
        copy.variable
        for database in filter(list_managed_passwords, specs)
        for account in list_accounts(tx, database).values()
        for consumer in consumers
        for copy in search.find_copies(consumer.spec, account)
        if copy.is_certain and copy.source and copy.source.id == current.id
    }
    is_whole = "" in variables  # a copy outside an env file has no variable
    changed = list_changed_variables(current.spec.Data, data) if is_env_file(tx, current) else []
    return is_whole or (bool(changed) and variables.issuperset(changed))


def is_env_file(tx: Transaction, current: Secret) -> bool:
    """Return whether a secret is known to consist of variables."""
    return SEALED.find(current.spec.Labels) is SealedForm.VARIABLES or any(
        source.name == current.spec.Name
        for service in _list_consumers(tx, current)
        for source in find_env_files(service.spec.TaskTemplate, service.spec.Labels)
    )


def _decide(changeset: Changeset, current: Secret, data: bytes, *, is_protected: bool) -> Decision:
    """Decide between a secret and its earlier data. `is_protected`: a rotation counts as valid."""
    is_valid = is_protected and not (
        _changes_only_settings(changeset, current, data)
        or has_rotation_failed(changeset, current, data)
    )
    return decide(Evidence.VALID if is_valid else Evidence.SUSPECT, changeset.restores_secrets)


def _keep_secret(changeset: Changeset, saved: SavedContent) -> SavedContent:
    tx = changeset.tx
    version = tx.secrets.get(saved.id)
    if version is None:
        return saved
    name = get_original_name(version)
    current = tx.secrets.find(name=name)
    if current is None:  # it was pruned, so restore its last value
        versions = list_older_versions(tx.secrets, name)
        last = max(versions, key=lambda other: get_number(tx.secrets, other))
        return SavedContent(last.id, saved.labels) if last.spec.Driver is None else saved
    # For a secret in an external store, the path is configuration and is therefore rolled back.
    # The value then comes from the restored path.
    source = find_source(version.spec)
    if (
        (source is not None and source.is_external)
        or current.id == version.id
        or keeps_value(current, version.spec)
        or not changeset.owns(current.spec.Labels)
        or _decide(changeset, current, version.spec.Data, is_protected=True) is Decision.RESTORE
    ):
        return saved
    if current.spec.Data != version.spec.Data:
        _add_hazard(
            changeset,
            f"secret {name}",
            f"it is not rolled back: the services keep the present value, version "
            f"{get_number(tx.secrets, current)}, although the revision ran with version "
            f"{get_number(tx.secrets, version)}",
            "if the earlier code needs that revision's value, add --restore-secrets",
        )
    return SavedContent(current.id, current.spec.Labels)


def _keep_registry_auth(changeset: Changeset, saved: SavedService) -> SavedService:
    service = changeset.tx.services.find(name=saved.spec.Name)
    if service is None or not service.registry_auth or not changeset.owns(service.spec.Labels):
        return saved
    is_same = get_registry(service.spec.TaskTemplate) == get_registry(saved.spec.TaskTemplate)
    return replace(saved, registry_auth=service.registry_auth) if is_same else saved


def has_rotation_failed(changeset: Changeset, current: Secret, data: bytes) -> bool:
    """Return whether the last rotation failed: all services kept or reverted to `data`."""
    tx = changeset.tx

    def uses_old_value(service: Service) -> bool:
        status = service.update_status
        is_paused = status is not None and status.State == UpdateState.PAUSED
        specs = [service.spec, service.previous_spec] if is_paused else [service.spec]
        return any(
            newest.id == current.id and tx.secrets.require(old_id).spec.Data == data
            for spec in filter(None, specs)
            for old_id, newest in find_newest_versions(tx, spec.TaskTemplate).items()
        )

    consumers = [service for service in _list_consumers(tx, current) if service.job is None]
    return (
        changeset.restores_secrets is None
        and bool(consumers)
        and all(map(uses_old_value, consumers))
    )


def list_guard_ids(tx: Transaction, without_ids: Collection[str] = ()) -> set[str]:
    """Return the ids of the secrets whose passwords guard a service, except the given services."""
    guarded = (s for s in tx.services.by(label=HTTP_BASIC_AUTH.name) if s.id not in without_ids)
    return {secret.id for service in guarded if (secret := find_password_secret(tx, service))}


def _list_consumers(tx: Transaction, current: Secret) -> list[Service]:
    """Return the services that reference any version of a secret, sorted by name."""
    older = list_older_versions(tx.secrets, current.spec.Name)
    ids = {current.id, *(version.id for version in older)}
    consumers = [
        service
        for service in list_services_using(tx, ids)
        if any(reference.SecretID in ids for reference in list_secret_references(service.spec))
    ]
    return sorted(consumers, key=lambda service: service.spec.Name)


def has_persistent_data(spec: ServiceSpec) -> bool:
    """Return whether a service writes to a volume or a folder."""
    container = spec.TaskTemplate.ContainerSpec
    return container is not None and any(
        not mount.ReadOnly and mount.Type != "tmpfs" and not mount.Target.endswith(".sock")
        for mount in container.Mounts
    )


def _add_hazard(changeset: Changeset, subject: str, message: str, remedy: str) -> None:
    changeset.remarks.append(Remark.hazard(HazardKind.CREDENTIAL, subject, message, remedy))
