"""Preserve rotated secrets across stack deploys and rollbacks; warn about changed credentials.

The warnings are *hazards*: risks that the deploy plan shows, each with a remedy. A snapshot's
`contents` are its secret and config versions.
"""

from __future__ import annotations

from msgspec.structs import replace

from manager.gateway.core.offline_nodes import find_password_secret
from manager.orchestrator.claims.core.hazards import serves_database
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
from manager.stacks.checks.databases import is_init_variable
from manager.stacks.core.hotfix import find_in_progress, is_replaced_by_active_deploy
from manager.stacks.credentials.baseline import with_deployed_secrets
from manager.stacks.write.changeset import Changeset
from manager.state.core.transaction import Transaction
from manager.state.objects.secret import Secret
from manager.state.objects.service import Service
from manager.state.objects.stack import SavedContent, SavedService, StackRevision, StackSnapshot
from manager.state.queries.image_registry import get_registry
from manager.state.queries.secret_versions import (
    find_newest_versions,
    get_current_since_ns,
    get_number,
    get_original_name,
    list_older_versions,
    list_versions,
)
from manager.state.queries.stacks import list_services
from skep.api.errors import Conflict
from skep.api.field_changes import get_variable_name, is_password_name
from skep.api.labels.secret_variables import find_env_files
from skep.api.labels.table.http_options import HTTP_BASIC_AUTH
from skep.api.labels.table.secrets import SEALED, SealedForm
from skep.api.types.hazards import Hazard, HazardKind
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import ServiceSpec, UpdateState
from skep.api.types.stacks import StackDeployRequest

_DATABASE_HINT = "change it in the database too, as with PostgreSQL's ALTER ROLE"

_PLAIN_REMEDY = "put the present value into the file, or declare the secret `external`"
_SEALED_REMEDY = "seal the present value, or take its line from Git"


def keep_rotated_value(changeset: Changeset, current: Secret, spec: SecretSpec) -> SecretSpec:
    """Return the secret spec to deploy, keeping the current value if the stack file's is stale.

    Errors:  Conflict if an edited env file still contains a value that has been rotated.
    """
    tx, name = changeset.tx, current.spec.Name
    is_sealed = SEALED.is_set(spec.Labels)
    is_stack_file_value = (
        spec.Driver is None and bool(spec.Data) and changeset.owns(current.spec.Labels)
    )
    stale_version = (
        find_superseded_version(tx.secrets, current, spec.Data) if is_stack_file_value else 0
    )
    if is_stack_file_value and not stale_version and changeset.restores_secrets is not True:
        _reject_stale_variables(changeset, current, spec)
    if (
        not stale_version
        or not _should_keep_secrets(changeset, is_sealed=is_sealed)
        or _changes_only_settings(changeset, current, spec.Data)
        or _has_rotation_failed(changeset, current, spec.Data)
    ):
        return spec
    if changeset.restores_secrets is None and is_replaced_by_active_deploy(
        tx, changeset.stack, current, spec.Data
    ):
        return spec
    way_back = "To return to the outdated value, add --restore-secrets"
    if has_revoked_data(tx, changeset.stack, spec.Data):
        way_back = "The outdated value is revoked"
    _add_hazard(
        changeset,
        f"secret {name}",
        f"the file's value is outdated and is not deployed: it matches version {stale_version}. "
        f"The services keep the present value, version {get_number(tx.secrets, current)}",
        f"{_SEALED_REMEDY if is_sealed else _PLAIN_REMEDY}. {way_back}",
    )
    if current.spec.Driver is not None:  # keep the current labels, which configure the driver
        return current.spec
    labels = inherit_labels(spec.Labels, current.spec.Labels)
    return replace(current.spec, Labels=labels)


def reject_stale_return(changeset: Changeset, spec: SecretSpec) -> None:
    """Reject a pruned sealed secret that returns with an outdated value. Errors: Conflict."""
    if not SEALED.is_set(spec.Labels) or changeset.restores_secrets:
        return
    rows = changeset.tx.secrets
    for last in list_versions(rows, spec.Name)[-1:]:
        if changeset.owns(last.spec.Labels) and (
            find_superseded_version(rows, last, spec.Data)
            or list_reverted_variables(rows, last, spec.Data)
        ):
            raise Conflict(
                "its file has a value that was replaced before the secret was removed: seal the "
                "present value, or add --restore-secrets to return to the old one"
            )


def keep_credentials(changeset: Changeset, snapshot: StackSnapshot) -> StackSnapshot:
    """Return a rollback target, updated to use the current secrets and registry credentials.

    If the rollback is meant to restore earlier secrets, return the target unchanged.
    """
    if not _should_keep_secrets(changeset):
        return snapshot
    return replace(
        snapshot,
        contents=[_keep_secret(changeset, saved) for saved in snapshot.contents],
        services={name: _keep_registry_auth(changeset, s) for name, s in snapshot.services.items()},
    )


def keep_guard_secrets(changeset: Changeset, revision: StackRevision) -> StackRevision:
    """Return the revision, updated so that its rollback keeps the passwords of all guards.

    An earlier password file could admit a user whom the deploy has removed.
    """
    tx = changeset.tx
    secret_ids = _list_guard_ids(tx)
    changeset.kept_ids |= secret_ids
    kept = with_deployed_secrets(tx, revision, secret_ids)
    changeset.notes += [
        (f"secret {tx.secrets.require(new.id).spec.Name}", "it keeps its present passwords")
        for old, new in zip(revision.baseline.contents, kept.baseline.contents, strict=True)
        if old.id != new.id
    ]
    return kept


def find_rotations(tx: Transaction, baseline: StackSnapshot, since_ns: int) -> dict[str, str]:
    """Map a baseline's secret and config ids to the versions made current after `since_ns`."""
    replaced_ns = {  # used to ignore the writes of the deploy's own later steps
        get_original_name(version): saved.replaced_ns
        for saved in baseline.contents
        if (version := tx.secrets.get(saved.id) or tx.configs.get(saved.id))
    }
    return {
        old_id: newest.id
        for saved in baseline.services.values()
        for old_id, newest in find_newest_versions(tx, saved.spec.TaskTemplate).items()
        if get_current_since_ns(newest) > max(since_ns, replaced_ns.get(newest.spec.Name, 0))
    }


def add_secret_hazard(changeset: Changeset, current: Secret, new: Secret) -> None:
    """Add a hazard for a change of a secret's value. Call this before the change is written."""
    tx, name = changeset.tx, current.spec.Name
    if current.spec.Data and current.spec.Data == new.spec.Data:
        return
    number = get_number(tx.secrets, current)
    may_be_stale = new.spec.Data and not _changes_only_settings(changeset, current, new.spec.Data)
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
        elif _has_rotation_failed(changeset, current, new.spec.Data):
            message = (
                f"its rotation has failed: it returns to the value of version {earlier_version}"
            )
    elif not _list_consumers(tx, current) and current.id in _list_guard_ids(tx):
        return  # only the gateway reads it
    elif _is_database_password(tx, current):
        return  # core/hazards/passwords.py judges it
    else:
        stateful_services = [
            service.spec.Name
            for service in _list_consumers(tx, current)
            if _has_persistent_data(service.spec) and changeset.owns(service.spec.Labels)
        ]
        consumer = (
            f"the data of {', '.join(stateful_services)}" if stateful_services else "a server"
        )
        is_env_file = _is_env_file(tx, current) and current.spec.Data and new.spec.Data
        names = list_changed_variables(current.spec.Data, new.spec.Data) if is_env_file else []
        variables_note = f" (variables: {join_variable_names(names)})" if names else ""
        message = f"its value changes{variables_note}, and {consumer} may still have the old one"
        remedy = f"if it is a password, {_DATABASE_HINT}"
        if changeset.restores_secrets is not False and current.id not in _list_guard_ids(tx):
            remedy += ". If the deploy fails, the value goes back unless you add --keep-secrets"
    _add_hazard(changeset, f"secret {name}", message, remedy)


def add_variable_hazards(changeset: Changeset) -> None:
    """Add a hazard for each changed password variable of a service with persistent data.

    core/hazards/databases.py judges the variables of a known database, which its clients share.
    """
    has_database = any(
        serves_database(s.spec) for s in list_services(changeset.tx, changeset.stack)
    )
    for change in changeset.changes:
        names = [
            name
            for field in change.Fields
            if field.New
            and is_password_name(name := get_variable_name(field))
            and not (has_database and is_init_variable(name))
        ]
        service = changeset.tx.services.find(name=change.Name) if names else None
        if service is not None and _has_persistent_data(service.spec):
            _add_hazard(
                changeset,
                f"service {change.Name}",
                f"{', '.join(names)} changes, but if the program reads it only at its first "
                "start, its data keeps the old password",
                f"{_DATABASE_HINT}, or leave the variable as it is",
            )


def add_registry_auth_hazards(changeset: Changeset, request: StackDeployRequest) -> None:
    """Add a hazard for each service that lacks valid credentials for its image's registry."""
    for name in request.DeniedServices:
        service = changeset.tx.services.find(name=name)
        if service is None or not changeset.owns(service.spec.Labels):
            continue
        registry = get_registry(service.spec.TaskTemplate)
        is_changed = any(change.Name == name for change in changeset.changes)
        previous = ((is_changed and service.previous_spec) or service.spec).TaskTemplate
        if request.RegistryAuth.get(name):
            problem = f"{registry} refuses the login for its image"
        elif service.registry_auth and get_registry(previous) == registry:
            continue  # the credentials of an earlier deploy are reused
        else:
            problem = f"{registry} does not give out its image without a login"
        hazard = Hazard(
            Kind=HazardKind.REGISTRY,
            Object=f"service {name}",
            Message=f"{problem}, so tasks can start only while a node still has the image",
            Remedy=f"run `docker login {registry}`, and deploy with --with-registry-auth",
        )
        changeset.hazards.append(hazard)


def _reject_stale_variables(changeset: Changeset, current: Secret, spec: SecretSpec) -> None:
    """Reject an env file that has both new edits and credentials from before a rotation."""
    tx, data, form = changeset.tx, spec.Data, SEALED.find(spec.Labels)
    if data == current.spec.Data or not (form is SealedForm.VARIABLES or _is_env_file(tx, current)):
        return
    older = list_older_versions(tx.secrets, current.spec.Name)
    names = list_reverted_variables(tx.secrets, current, data)
    for version in older:
        if names and _has_rotation_failed(changeset, current, version.spec.Data):
            # A sealed file may return only to the values that the services still run with.
            changed = list_changed_variables(version.spec.Data, data) if form else []
            names = [name for name in names if name in changed]
    if names:
        reject_revoked_data(tx, changeset.stack, data)  # no flag brings such a value back
    if names and not form and not changeset.rules.refuses_stale_variables:
        certain = list_reverted_credentials(older, current, data)
        if guessed := [name for name in names if name not in certain]:
            changeset.warnings.append(
                f"secret {spec.Name} returns to values that were replaced "
                f"({join_variable_names(guessed)}): if they are credentials, put the present "
                "values into the file"
            )
        names = [name for name in names if name in certain]
    if names:
        remedy = _SEALED_REMEDY if form else "put the present values into the file"
        raise Conflict(
            f"its file has values that a rotation has replaced ({join_variable_names(names)}): "
            f"{remedy}, or add --restore-secrets to return to the old ones"
        )


def _changes_only_settings(changeset: Changeset, current: Secret, data: bytes) -> bool:
    """Return whether an env file may go back like code, since it keeps all its credentials."""
    return (
        changeset.rules.restores_settings_in_secrets
        and changeset.restores_secrets is None
        and _is_env_file(changeset.tx, current)
        and differs_only_in_settings(current.spec.Data, data)
    )


def _is_database_password(tx: Transaction, current: Secret) -> bool:
    specs = (s.spec for s in _list_consumers(tx, current) if list_managed_passwords(s.spec))
    is_source = any(current.id in list_password_ids(s.TaskTemplate, s.Labels) for s in specs)
    return is_source and not _is_env_file(tx, current)


def _is_env_file(tx: Transaction, current: Secret) -> bool:
    return SEALED.find(current.spec.Labels) is SealedForm.VARIABLES or any(
        source.name == current.spec.Name
        for service in _list_consumers(tx, current)
        for source in find_env_files(service.spec.TaskTemplate, service.spec.Labels)
    )


def _should_keep_secrets(changeset: Changeset, *, is_sealed: bool = False) -> bool:
    if changeset.restores_secrets is None:
        return is_sealed or changeset.rules.keeps_secrets
    return not changeset.restores_secrets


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
        or _changes_only_settings(changeset, current, version.spec.Data)
        or _has_rotation_failed(changeset, current, version.spec.Data)
    ):
        return saved
    if current.spec.Data != version.spec.Data:
        _add_hazard(
            changeset,
            f"secret {name}",
            f"it is not rolled back: the services keep the present value, version "
            f"{get_number(tx.secrets, current)}, although the revision ran with version "
            f"{get_number(tx.secrets, version)}",
            "none if the earlier code works with the present value. To return to the revision's "
            "value, add --restore-secrets",
        )
    return SavedContent(current.id, current.spec.Labels)


def _keep_registry_auth(changeset: Changeset, saved: SavedService) -> SavedService:
    service = changeset.tx.services.find(name=saved.spec.Name)
    if service is None or not service.registry_auth or not changeset.owns(service.spec.Labels):
        return saved
    is_same = get_registry(service.spec.TaskTemplate) == get_registry(saved.spec.TaskTemplate)
    return replace(saved, registry_auth=service.registry_auth) if is_same else saved


def _has_rotation_failed(changeset: Changeset, current: Secret, data: bytes) -> bool:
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


def _list_guard_ids(tx: Transaction) -> set[str]:
    """Return the ids of the secrets whose passwords guard a service."""
    guarded = tx.services.by(label=HTTP_BASIC_AUTH.name)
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


def _has_persistent_data(spec: ServiceSpec) -> bool:
    container = spec.TaskTemplate.ContainerSpec
    return container is not None and any(
        not mount.ReadOnly and mount.Type != "tmpfs" and not mount.Target.endswith(".sock")
        for mount in container.Mounts
    )


def _add_hazard(changeset: Changeset, subject: str, message: str, remedy: str) -> None:
    changeset.hazards.append(
        Hazard(Kind=HazardKind.CREDENTIAL, Object=subject, Message=message, Remedy=remedy)
    )
