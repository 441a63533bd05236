"""Find the changes that separate a database from its files, or from the accounts in them."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Final
from urllib.parse import quote

from msgspec.structs import replace

from manager.orchestrator.claims.core.initial_settings import POSTGRES_IDENTITY, compare_databases
from manager.orchestrator.claims.core.passwords import Mismatch, iter_mismatches
from manager.orchestrator.core.database_passwords import list_managed_passwords
from manager.stacks.checks.comparison import Comparison
from manager.stacks.core.digests import compute_keyed_digest
from manager.stacks.core.first_starts import iter_first_start_hazards
from manager.stacks.core.hotfix import find_in_progress, with_rotated_baseline
from manager.stacks.core.redis_config import (
    find_config_path,
    get_loaded_file,
    list_written_files,
    parse_config,
    parse_options,
)
from manager.stacks.core.remarks import Remark, build_data_hazard
from manager.stacks.progress.availability import iter_serving_tasks
from manager.state.core.secret_references import list_secret_and_config_ids
from manager.state.core.transaction import Transaction
from manager.state.queries.database_versions import find_spec_version
from manager.state.queries.databases import find_service_database
from manager.state.queries.lost_labels import get_deployed_snapshot
from manager.state.queries.mounts import list_mounts
from manager.state.queries.password_copies import PasswordSearch, list_accounts
from manager.state.queries.replication import has_postgres_members
from manager.state.queries.revisions import revisions_of
from manager.state.queries.scopes import find_scope, find_stack_scope
from manager.state.queries.secret_versions import get_original_name, list_stored_versions
from manager.state.queries.variables import hide_contents, read_content, read_variables
from manager.trust.core.checks import get_image
from skep.api.databases import is_within
from skep.api.field_changes import is_password_name
from skep.api.labels.secret_variables import find_source, list_sources
from skep.api.labels.table.databases import DATABASE_PATH
from skep.api.mount_targets import clean_target
from skep.api.recipes.declared import find_database
from skep.api.recipes.versions import FIRST_WITH_VERSIONED_PATH
from skep.api.types.deploys.hazards import HazardKind
from skep.api.types.services import ServiceSpec

_MISMATCHES: Final = {
    Mismatch.FORMER: "the value is a former password of that database, and may have leaked",
    Mismatch.NEW: "the value differs from the password that the database had at its removal",
    Mismatch.UNMANAGED: "the value may differ from the password that the database has",
    Mismatch.UNRECORDED: "Skep does not know which password that data has",
}
_DEFAULT_PGDATA: Final = "/var/lib/postgresql/data"
_DATA_OPTION: Final = re.compile(r"(?:^|\s)(?:-D|--datadir|--dbpath|--dir)[= ]\s*(/[^\s;]*)")
_REDIS: Final = re.compile(r"redis|valkey")


def check_files_and_accounts(comparison: Comparison) -> Iterator[Remark]:
    """Block a change that gives a database other data files, or other initial settings."""
    for old, new in comparison.iter_updates():
        yield from _iter_database_hazards(comparison, old, new)


def check_set_passwords(comparison: Comparison) -> Iterator[Remark]:
    """Block a recipe that would set a former password, or as a new service any other password."""
    tx, stack = comparison.tx, comparison.stack
    previous = {new.Name: old for old, new in comparison.iter_updates()} | {**comparison.before}
    # A deploy that has not succeeded replaces nothing.
    running = find_in_progress(tx, stack)
    baseline = with_rotated_baseline(tx, running).baseline.services if running else {}
    for name, new in sorted(comparison.after.items()):
        old, saved = previous.get(name), baseline.get(name)
        service = tx.services.find(name=name) if list_managed_passwords(new) else None
        if service is None or (old and comparison.restores_secrets):
            continue
        service = replace(service, spec=hide_foreign_contents(comparison, new))
        found = [
            (mismatch, variable, claim.name)
            for mismatch, variable, claim in iter_mismatches(
                tx, service, [old, saved.spec if saved else None]
            )
            if old is None or mismatch is Mismatch.FORMER
        ]
        if found:
            yield _describe_mismatches(comparison, service.spec, found, is_new=old is None)


def _describe_mismatches(
    comparison: Comparison,
    spec: ServiceSpec,
    found: list[tuple[Mismatch, str, str]],
    *,
    is_new: bool,
) -> Remark:
    """Describe the gravest mismatch. The members of a group have the same passwords."""
    mismatch, _, data = min(found, key=lambda item: item[0].value)
    names = sorted({variable for other, variable, _ in found if other is mismatch})
    subject = f"service {spec.Name}"
    message = f"it sets {', '.join(names)} in the kept data of {data}, but {_MISMATCHES[mismatch]}"
    remedy = "deploy the present password or a new one, but none that was replaced"
    if not is_new:
        remedy += ". If the former one is right, add --restore-secrets"
    if mismatch is Mismatch.UNRECORDED:
        return Remark.note("credential", subject, message, remedy)
    hazard = Remark.hazard(HazardKind.CREDENTIAL, subject, message, remedy)
    if mismatch is Mismatch.FORMER:
        hazard = hazard.with_returning((spec.Name, name) for name in names)
    return hazard.as_gated(
        comparison.rules.stops_at_kept_passwords, "kept", _digest_values(comparison.tx, spec, names)
    )


def check_first_starts(comparison: Comparison) -> Iterator[Remark]:
    """Name each half-initialized database that the stack mounts."""
    return iter_first_start_hazards(comparison.tx, comparison.stack)


def _iter_database_hazards(
    comparison: Comparison, old: ServiceSpec, new: ServiceSpec
) -> Iterator[Remark]:
    tx = comparison.tx
    if (change := compare_databases(tx, old, new)) is None:
        return
    before, after = change.before, change.after
    old_directory = _find_directory(old, before, change.identity)
    new_directory = _find_directory(new, after, change.identity)
    if old_directory != new_directory:
        setting = "PGDATA" if before.get("PGDATA") != after.get("PGDATA") else "its command"
        yield build_data_hazard(
            new.Name,
            f"{setting} names another data directory, so the database starts without its data",
            f"revert the change to {setting}, or move the files first",
        ).as_blocking(old_directory, new_directory)
    elif _REDIS.search(f"{change.identity} {_join_command(new)}"):
        yield from _iter_redis_hazards(comparison, old, new)
    adopted = [name for name in list_managed_passwords(new) if after.get(name)]
    if not list_managed_passwords(old) and (unproven := _list_unproven(comparison, new, adopted)):
        # Whoever has accepted one value has not checked another.
        names_values = comparison.rules.names_declared_passwords
        values = [_digest_values(tx, new, unproven)] if names_values else []
        yield Remark.hazard(
            HazardKind.CREDENTIAL,
            f"service {new.Name}",
            f"its tasks now set {', '.join(unproven)} in the server, which undoes any "
            "manual change of that password",
            "make sure that the value is the password which its clients use",
        ).as_blocking("declared", *unproven, *values)
    if (names := change.settings) and {*names} <= {*adopted}:
        yield Remark.hazard(
            HazardKind.CREDENTIAL,
            f"service {new.Name}",
            f"{', '.join(names)} changes in the deploy that declares the database, so a "
            "rollback would not set the former password again",
            "declare the database first, and change the password in a second deploy",
        ).as_blocking(*names, _digest_values(tx, new, names))
    elif names:
        yield Remark.hazard(
            HazardKind.CREDENTIAL,
            f"service {new.Name}",
            f"{', '.join(names)} changes, but a database reads such a variable only at its "
            "first start: clients that use the new value cannot connect",
            "change it in the database first, as with PostgreSQL's ALTER ROLE or ALTER "
            "DATABASE, or leave the variable as it is",
        ).as_blocking(*names, _digest_values(tx, new, names))


def _list_unproven(comparison: Comparison, database: ServiceSpec, names: list[str]) -> list[str]:
    """Return the passwords that no serving client has, and that no lost recipe had set."""
    tx = comparison.tx
    known = _read_lost_recipe_passwords(comparison, database.Name)
    values = read_variables(tx, hide_foreign_contents(comparison, database)) if known else {}
    names = [name for name in names if name not in known or known[name] != values.get(name)]
    clients = [
        hide_foreign_contents(comparison, spec)
        for name, spec in comparison.before.items()
        if name != database.Name and comparison.rules.warns_only_of_facts
        if (client := tx.services.find(name=name)) and any(iter_serving_tasks(tx, client))
    ]
    search, accounts = PasswordSearch(tx, [database]), list_accounts(tx, database)

    def is_used_by(spec: ServiceSpec, variable: str) -> bool:
        account = accounts[variable]
        # A client may share the database's env file without using that variable.
        return has_password(tx, spec, account.password, except_in=variable) or any(
            copy.is_certain and copy.variable != variable
            for copy in search.find_copies(spec, account)
        )

    return [name for name in names if not any(is_used_by(spec, name) for spec in clients)]


def _read_lost_recipe_passwords(comparison: Comparison, name: str) -> dict[str, str]:
    """Return the passwords that a recipe had set until an update outside a deploy removed it."""
    tx = comparison.tx
    saved = get_deployed_snapshot(tx, comparison.stack).services.get(name)
    service = tx.services.find(name=name) if comparison.rules.warns_only_of_facts else None
    if not (service and saved and list_managed_passwords(saved.spec)):
        return {}
    # The service's history also has the rotations since the deploy. It ends with this plan's spec.
    specs = (revision.spec for revision in reversed(revisions_of(tx, service.id)[:-1]))
    if (spec := next(filter(list_managed_passwords, specs), None)) is None:
        return {}
    values = read_variables(tx, hide_foreign_contents(comparison, spec))
    return {key: values[key] for key in list_managed_passwords(spec) if values.get(key)}


def hide_foreign_contents(comparison: Comparison, spec: ServiceSpec) -> ServiceSpec:
    """Hide the secrets and configs that the stack's scope may not use, so no plan reveals them."""
    tx = comparison.tx
    if (scope := find_stack_scope(tx, comparison.stack)) is None:
        return spec
    foreign_ids = [
        stored.id
        for stored in list_stored_versions(tx, list_secret_and_config_ids(spec.TaskTemplate))
        if find_scope(tx, stored) != scope
        and get_original_name(stored)
        not in (scope.Secrets if stored.id in tx.secrets else scope.Configs)
    ]
    return hide_contents(spec, foreign_ids)


def check_storage(comparison: Comparison) -> Iterator[Remark]:
    """Yield a hazard for a declared database that begins to keep its files on no volume."""
    for name, new in comparison.after.items():
        old, path = comparison.before.get(name), _find_unmounted_path(comparison, new)
        if path and (old is None or _find_unmounted_path(comparison, old) != path):
            yield build_data_hazard(
                name,
                f"its database is at {path}, on no volume, so each restart or backup erases it",
                "mount a volume there, unless its image declares one",
            )


def check_paths(comparison: Comparison) -> Iterator[Remark]:
    """Warn of a label that names another folder than the server's options or variables do."""
    for name in comparison.declared_names:
        spec = comparison.after.get(name)
        database = spec and find_service_database(comparison.tx, spec, comparison.find_image(spec))
        # A script or a configuration file may override these settings.
        if not database or database.explain_unusual_server():
            continue
        if database.configured_path not in ("", database.path):
            yield Remark.warning(
                f"service {name}",
                f"{DATABASE_PATH} names {database.path}, but the server keeps its data in "
                f"{database.configured_path}: correct or remove the label, which backups follow",
            )


def check_member_storage(comparison: Comparison) -> Iterator[Remark]:
    """Block a group whose image would keep the data out of the volume that is mounted above it."""
    for name, new in comparison.after.items():
        old, path = comparison.before.get(name), _find_hiding_volume(comparison, new)
        if path and (old is None or _find_hiding_volume(comparison, old) != path):
            yield build_data_hazard(
                name,
                f"its image declares a volume at {path}, so the members keep their data in unnamed "
                "volumes, which cannot be backed up",
                f"mount the named volume at {path}",
            ).as_gated(comparison.rules.stops_unnamed_member_data, path)


def _find_hiding_volume(comparison: Comparison, spec: ServiceSpec) -> str:
    if not has_postgres_members(spec):
        return ""
    image = comparison.find_image(spec)
    if (database := find_database(spec.TaskTemplate, spec.Labels, image)) is None:
        return ""
    paths = [*database.config.volumes]
    # A member's image is unread until it is built, but it is always built on an official one.
    version = find_spec_version(comparison.tx, database.recipe, spec, image)
    if (
        not database.config.is_complete
        and version
        and version.is_older_than(FIRST_WITH_VERSIONED_PATH)
    ):
        paths.append(_DEFAULT_PGDATA)
    innermost = max((p for p in paths if is_within(database.path, p)), key=len, default="")
    targets = {clean_target(mount.Target) for mount in list_mounts(spec.TaskTemplate)}
    return "" if innermost in targets else innermost


def _find_unmounted_path(comparison: Comparison, spec: ServiceSpec) -> str:
    database = find_service_database(comparison.tx, spec, comparison.find_image(spec))
    return database.path if database and database.is_outside_volumes else ""


def _iter_redis_hazards(
    comparison: Comparison, old: ServiceSpec, new: ServiceSpec
) -> Iterator[Remark]:
    """Redis starts empty without the one file that it loads, and later overwrites the others."""
    before, after = (parse_options(_join_command(spec)) for spec in (old, new))
    old_file, new_file = (_read_redis_config(comparison, spec) for spec in (old, new))
    # A file that cannot be read may have the same settings as the other one.
    if old_file is not None and new_file is not None:
        before, after = old_file | before, new_file | after
    written = list_written_files(before)
    if (file := get_loaded_file(after)) not in written:
        yield build_data_hazard(
            new.Name,
            f"its new settings load {file}, so the server starts without the data in {written[0]}",
            "first let the running server write that file, as with `redis-cli config set "
            "appendonly yes`, and wait until it has finished",
        ).as_blocking(written[0], file)
    elif (
        comparison.rules.reads_redis_configs
        and None in (old_file, new_file)
        and _list_redis_inputs(old) != _list_redis_inputs(new)
    ):
        path = find_config_path(_join_command(new if new_file is None else old))
        yield Remark.note(
            "database",
            f"service {new.Name}",
            f"Skep cannot read {path}, so it does not know whether the new settings load the file "
            "that has the data",
            "if they load another file, first let the running server write it",
        )


def _list_redis_inputs(spec: ServiceSpec) -> list[object]:
    """Return the parts of a spec that choose Redis's files: its options, and its file's origin."""
    command, template = _join_command(spec), spec.TaskTemplate
    path = find_config_path(command)
    mounts = [(m.Source, m.Target) for m in list_mounts(template) if is_within(path, m.Target)]
    return [parse_options(command), path, find_source(template, path) or mounts or get_image(spec)]


def _read_redis_config(comparison: Comparison, spec: ServiceSpec) -> dict[str, str] | None:
    """Return the settings in the server's configuration file; None if the managers lack it."""
    if not (path := find_config_path(_join_command(spec))):
        return {}
    source = find_source(hide_foreign_contents(comparison, spec).TaskTemplate, path)
    stored = list_stored_versions(comparison.tx, [source.id] if source else [])
    if not (comparison.rules.reads_redis_configs and stored and stored[0].spec.Data):
        return None
    return parse_config(stored[0].spec.Data)


def _join_command(spec: ServiceSpec) -> str:
    container = spec.TaskTemplate.ContainerSpec
    return " ".join([*container.Command, *container.Args]) if container else ""


def _digest_values(tx: Transaction, spec: ServiceSpec, names: list[str]) -> str:
    # A driver may give each request another value, which no name could accept.
    secrets = filter(None, map(tx.secrets.get, list_secret_and_config_ids(spec.TaskTemplate)))
    variables = read_variables(tx, hide_contents(spec, (s.id for s in secrets if s.spec.Driver)))
    values = [spec.Name, *(variables.get(name, "") for name in names)]
    return compute_keyed_digest(tx, "\0".join(values).encode())


def _find_directory(spec: ServiceSpec, variables: Mapping[str, str], identity: str) -> str:
    if option := _DATA_OPTION.search(_join_command(spec)):
        return clean_target(option[1])
    is_postgres = POSTGRES_IDENTITY.search(identity)
    return clean_target(variables.get("PGDATA") or _DEFAULT_PGDATA) if is_postgres else ""


def has_password(tx: Transaction, spec: ServiceSpec, password: str, except_in: str = "") -> bool:
    """Return whether a service has a password in a file, a variable or a URL."""
    variables = read_variables(tx, spec)
    files = [read_content(tx, source).rstrip("\r\n") for source in list_sources(spec.TaskTemplate)]
    named = [
        value for name, value in variables.items() if is_password_name(name) and name != except_in
    ]
    in_urls = (f":{password}@", f":{quote(password, safe='')}@")
    texts = (*files, *variables.values())
    return password in (*files, *named) or any(part in text for text in texts for part in in_urls)
