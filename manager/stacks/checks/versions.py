"""Find the databases that get another major version, and decide which ones a deploy converts."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from manager.data.major_upgrades.core.start import build_operation
from manager.orchestrator.claims.core.initial_settings import compare_databases
from manager.stacks.checks.comparison import Comparison
from manager.stacks.core.remarks import Remark, RemarkLevel, build_data_hazard
from manager.state.objects.major_upgrade import MajorUpgrade, UpgradePlan
from manager.state.queries.database_versions import find_data_version, find_spec_version
from manager.state.queries.databases import find_reported_image
from manager.state.queries.images import get_image
from manager.state.queries.mounts import SourceExpander, list_mounts
from manager.state.queries.replication import is_replication_group
from skep.api.databases import get_program_image, is_within
from skep.api.errors import Conflict
from skep.api.labels.backups import list_backup_labels
from skep.api.labels.table.backups import BACKUP_DUMP, BACKUP_STOP
from skep.api.labels.table.databases import DATABASE
from skep.api.mount_targets import clean_target
from skep.api.recipes.declared import DeclaredDatabase, find_database
from skep.api.recipes.versions import FIRST_WITH_VERSIONED_PATH, MajorVersion, read_tag
from skep.api.types.deploys.hazards import HazardKind
from skep.api.types.distribution.image_settings import ImageSettings
from skep.api.types.services import ServiceSpec

_POSTGRES_HOME: Final = "/var/lib/postgresql"
_GUIDE: Final = "see guides/upgrade-a-database.md in Skep's manual"


class VersionChange(Struct, frozen=True):
    """A declared database whose files stay, while its server gets another major version."""

    old_spec: ServiceSpec
    new_spec: ServiceSpec
    old: DeclaredDatabase
    new: DeclaredDatabase
    old_version: MajorVersion
    new_version: MajorVersion

    @property
    def name(self) -> str:
        """The name of the service."""
        return self.new_spec.Name

    @property
    def is_downgrade(self) -> bool:
        """Whether the files are newer than the server."""
        return self.new_version.is_older_than(self.old_version)

    def list_sources(self) -> tuple[set[str], set[str]]:
        """Return the first slot's volumes and folders with the files, before and after."""
        expand = SourceExpander(self.name, self.new_spec.Labels).expand
        before, after = (
            {expand(mount.Source, 1) for mount in database.list_mounts() if mount.Source}
            for database in (self.old, self.new)
        )
        return before, after

    def describe(self) -> str:
        """Name both versions."""
        title = self.new.recipe.title
        return f"its major version changes from {title} {self.old_version} to {self.new_version}"


def check_versions(comparison: Comparison) -> Iterator[Remark]:
    """Block a new major version until it is accepted, and refuse an older one."""
    rules = comparison.rules
    for change in _iter_changes(comparison):
        if change.is_downgrade:
            problem = f"{change.describe()}, which cannot read the files"
            remedy = f"keep {change.old_version}. To go back to earlier data, {_GUIDE}"
            refusal = Remark.error(f"service {change.name}", f"{problem}: {remedy}")
            hazard = build_data_hazard(change.name, problem, remedy)
            yield refusal if rules.upgrades_databases else hazard
            continue
        hazard = _build_hazard(comparison, change)
        yield hazard.as_gated(rules.upgrades_databases, *change.old_version.numbers[:1], "major")
        if _is_automatic(comparison, change) and (refusal_text := _refuse(comparison, change)):
            yield Remark.error(f"service {change.name}", refusal_text)


def plan_upgrades(comparison: Comparison) -> list[UpgradePlan]:
    """Return the upgrades that the deploy carries out by itself."""
    changes = _iter_changes(comparison)
    return [_to_plan(change) for change in changes if _is_automatic(comparison, change)]


def without_moved_files(remarks: Iterable[Remark], upgrades: Sequence[UpgradePlan]) -> list[Remark]:
    """Drop the hazards on the paths of databases that a load gives new files."""
    subjects = {f"service {upgrade.service}" for upgrade in upgrades}
    return [
        remark
        for remark in remarks
        if (remark.level, remark.code) != (RemarkLevel.BLOCKING, HazardKind.DATA)
        or remark.subject not in subjects
    ]


def _iter_changes(comparison: Comparison) -> Iterator[VersionChange]:
    for old_spec, new_spec in comparison.iter_updates():
        if (change := _find_change(comparison, old_spec, new_spec)) is not None:
            yield change


def _find_change(
    comparison: Comparison, old_spec: ServiceSpec, new_spec: ServiceSpec
) -> VersionChange | None:
    tx, labels, image = comparison.tx, new_spec.Labels, comparison.find_image(new_spec)
    if (new := find_database(new_spec.TaskTemplate, labels, image)) is None:
        return None
    old_labels = {DATABASE.name: labels[DATABASE.name], **old_spec.Labels}
    old = find_database(old_spec.TaskTemplate, old_labels, find_reported_image(tx, old_spec))
    service = tx.services.find(name=old_spec.Name)
    if old is None or service is None or old.recipe is not new.recipe:
        return None
    proven = find_data_version(tx, replace(service, spec=replace(old_spec, Labels=old_labels)))
    old_version = proven or find_spec_version(tx, old.recipe, old_spec)
    new_version = find_spec_version(tx, new.recipe, new_spec, image)
    if old_version is None or new_version is None or not old_version.differs_from(new_version):
        return None
    old_tag = read_tag(old.recipe, get_image(old_spec.TaskTemplate))
    if new_version.is_from_tag and old_tag is not None and old_tag.differs_from(old_version):
        return None  # these tags count something else
    old, new = _with_path(old, old_version), _with_path(new, new_version)
    change = VersionChange(old_spec, new_spec, old, new, old_version, new_version)
    # Without a server that has worked on them, the files may be those of a restore.
    is_unknown = change.is_downgrade and proven is None
    return change if _keeps_files(comparison, change) and not is_unknown else None


def _with_path(database: DeclaredDatabase, version: MajorVersion) -> DeclaredDatabase:
    """Give an image that was not read the PGDATA of the official one of its version."""
    name, image = database.recipe.path_variable, database.image or ImageSettings(IsPartial=True)
    if not (name and image.IsPartial) or version.is_older_than(FIRST_WITH_VERSIONED_PATH):
        return database
    variable = f"{name}={_POSTGRES_HOME}/{version}/docker"
    return replace(database, image=replace(image, Env=(variable, *image.Env)))


def _keeps_files(comparison: Comparison, change: VersionChange) -> bool:
    before, after = change.list_sources()
    if before or after:
        return not before.isdisjoint(after)
    return compare_databases(comparison.tx, change.old_spec, change.new_spec) is not None


def _build_hazard(comparison: Comparison, change: VersionChange) -> Remark:
    recipe = change.new.recipe
    if not recipe.private_server:
        return build_data_hazard(change.name, change.describe(), recipe.upgrade_advice)
    if obstacle := _explain_manual_upgrade(change):
        message = f"{change.describe()}, and the deploy cannot convert its files, since {obstacle}"
        return build_data_hazard(change.name, message, f"{recipe.upgrade_advice}; {_GUIDE}")
    if not comparison.rules.upgrades_databases:
        return build_data_hazard(
            change.name,
            f"{change.describe()}, and the stack's defaults leave its files unconverted",
            f"deploy with `--defaults 0.6.0`, which converts them; {_GUIDE}",
        )
    return build_data_hazard(
        change.name,
        f"{change.describe()}: after a rehearsal, it stops while its dump is loaded into a new "
        "volume. The old data is kept, but no rollback returns to it",
        "accept this when that stop suits you, and the disk has room for a dump and a second copy",
    )


def _is_automatic(comparison: Comparison, change: VersionChange) -> bool:
    can_load = change.new.recipe.private_server and not change.is_downgrade
    is_enabled = comparison.rules.upgrades_databases
    return is_enabled and bool(can_load) and not _explain_manual_upgrade(change)


def _explain_manual_upgrade(change: VersionChange) -> str:
    """Return why a dump of the old server cannot stand for its files; "" if it can."""
    for spec in (change.old_spec, change.new_spec):
        labels = list_backup_labels(spec)
        if any(BACKUP_STOP.read(one) or BACKUP_DUMP.is_set(one) for one in labels):
            return f"{BACKUP_STOP} or {BACKUP_DUMP} replaces the recipe's dump"
        if "timescaledb" in get_program_image(get_image(spec.TaskTemplate), spec.Labels):
            return "TimescaleDB has its own steps for a load"
    if any(mount.Type != "volume" or not mount.Source for mount in change.old.list_mounts()):
        return "they are not in a named volume"
    return change.old.explain_no_dump() or change.new.explain_unusual_server()


def _refuse(comparison: Comparison, change: VersionChange) -> str:
    """Return what the user must change before the deploy can upgrade; "" if nothing."""
    if other := _find_other_change(comparison, change):
        return f"its major version and {other} change together: use two deploys"
    if change.new.explain_no_dump():
        folder = _POSTGRES_HOME if is_within(change.new.path, _POSTGRES_HOME) else change.new.path
        return (
            f"version {change.new_version} keeps its files in {change.new.path}: mount the same "
            f"volume at {folder}, in this deploy"
        )
    before, after = change.list_sources()
    if before != after:
        return "its major version and its volumes change together: use two deploys"
    new = comparison.tx.services.find(name=change.name)
    assert new is not None
    upgrade = MajorUpgrade(plan=_to_plan(change), old=replace(new, spec=change.old_spec), new=new)
    try:
        build_operation(comparison.tx, "", upgrade)
    except Conflict as error:
        return error.message
    return ""


def _find_other_change(comparison: Comparison, change: VersionChange) -> str:
    """Return a change that must go back with a failed deploy, while the new version stays."""
    old, new = change.old_spec, change.new_spec
    accounts = compare_databases(comparison.tx, old, new)
    before, after = (
        {
            (m.Source, clean_target(m.Target))
            for m in list_mounts(spec.TaskTemplate)
            if not m.ReadOnly
        }
        - {(m.Source, clean_target(m.Target)) for m in database.list_mounts()}
        for spec, database in ((old, change.old), (new, change.new))
    )
    changes = {
        "its name": old.Name != new.Name,
        f"its label {DATABASE}": not DATABASE.is_set(old.Labels),
        "its failover": is_replication_group(old) != is_replication_group(new),
        "its replicas": old.Mode != new.Mode,
        "its password or user": bool(accounts and (accounts.passwords or accounts.settings)),
        "its volumes": before != after,
    }
    return next((name for name, has_changed in changes.items() if has_changed), "")


def _to_plan(change: VersionChange) -> UpgradePlan:
    return UpgradePlan(
        service=change.name,
        old_version=change.old_version.numbers[0],
        new_version=change.new_version.numbers[0],
        targets=[clean_target(mount.Target) for mount in change.new.list_mounts()],
    )
