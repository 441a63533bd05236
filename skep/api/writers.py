"""The permitted writers of a volume or a folder: decide whether two containers may run together.

The managers declare a task's guards in its labels. The node applies the rules when a container
starts; the plan, the scheduler and `skep status` apply the same rules to specs.

    guard      keeps out
    single     other tasks of the service, and a second database server of any service
    exclusive  as `single`, and also containers outside the swarm
    private    all tasks of other stacks

So the services of one stack may write together, as a web server and its worker do.

That a program is a database server is often a guess, and two servers may keep separate files in
one volume. Below the compatibility level 0.5.0, callers pass `ignores_guesses`: only a declared
database then keeps out a second server.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterable, Iterator, Mapping
from enum import Enum, auto
from typing import Final

from msgspec import Struct

from skep.api.databases import find_declared_server, is_database, is_database_server
from skep.api.errors import Conflict
from skep.api.labels.table.databases import DATABASE, DATABASE_PATH
from skep.api.labels.table.services import BUILT_DATABASE, SHARED_FOLDERS, VOLUME_USE
from skep.api.mount_targets import clean_target, is_system_path
from skep.api.types.containers import Mount
from skep.api.types.data.claims import (
    EXCLUSIVE_LABEL,
    PRIVATE_LABEL,
    SINGLE_LABEL,
    VolumeUse,
    describe_data,
    describe_outside_writer,
)

GUARD_LABELS: Final = (SINGLE_LABEL, EXCLUSIVE_LABEL, PRIVATE_LABEL)
_DATABASE_LABEL: Final = "internal.skep.built-database"
_DECLARATION_LABELS: Final = {f"internal.{row}": row.name for row in (DATABASE, DATABASE_PATH)}
_SERVER_LABEL: Final = "internal.skep.database.server"
_SHARED_TARGETS_LABEL: Final = "internal.skep.shared-targets"


class SecondWriter(Conflict):
    """A container may not start beside another writer of its data."""


class WriterKind(Enum):
    """A task, or one of the two kinds of containers outside the swarm."""

    TASK = auto()
    LONG_LIVED = auto()
    """It has a restart policy, or is a service of a Compose project."""
    SHORT_LIVED = auto()


class WritableMount(Struct, frozen=True, kw_only=True):
    """A volume or a folder that a container can write to.

    source:     the volume's name, or the host path.
    real_path:  another name of the same data, such as the target of a symbolic link.
    """

    source: str
    target: str
    subpath: str = ""
    real_path: str = ""
    is_shared: bool = False


class WriteAccess(Struct, frozen=True, kw_only=True):
    """A writer's access to one `location`, which is a host path or `VOLUME[/SUBPATH]`."""

    source: str
    location: str
    is_database: bool
    is_shared: bool
    is_single: bool
    is_exclusive: bool
    is_private: bool

    @property
    def is_guarded(self) -> bool:
        """Whether the access keeps any other writer out."""
        return self.is_single or self.is_private


class Writer(Struct, frozen=True, kw_only=True):
    """A container or a task, with its writable data. `command` includes the entrypoint."""

    id: str
    name: str
    kind: WriterKind = WriterKind.TASK
    stack: str = ""
    service: str = ""
    image: str
    command: tuple[str, ...]
    accesses: tuple[WriteAccess, ...]
    is_declared_server: bool | None = None

    @property
    def is_server(self) -> bool:
        """Whether it runs a database server."""
        if self.is_declared_server is not None:
            return self.is_declared_server
        return is_database_server(self.image, self.command)

    @property
    def needs_agent(self) -> bool:
        """Whether only the agent may start the container, since nothing else would watch it."""
        return self.kind is WriterKind.TASK and any(
            access.is_guarded or access.is_database for access in self.accesses
        )

    @property
    def is_tool(self) -> bool:
        """Whether the container may start beside every task that has another command.

        A shell or a backup script often mounts a volume without `:ro`.
        """
        is_short_lived = self.kind is WriterKind.SHORT_LIVED
        return is_short_lived and not self.is_server

    def is_in_stack_of(self, other: Writer) -> bool:
        """Return whether two tasks belong to one stack, or to one service."""
        return self.service == other.service or self.stack == other.stack != ""


class WriteConflict(Struct, frozen=True):
    """A `writer` that may not start beside a `rival`, and their overlapping accesses."""

    writer: Writer
    access: WriteAccess
    rival: Writer
    rival_access: WriteAccess

    def describe(self) -> str:
        """Name the data that a task waits for, its present writer, and the remedy."""
        if self.rival.kind is not WriterKind.TASK:
            return describe_outside_writer(self.access.source, self.rival.name)
        data = describe_data(self.access.source)
        return f"{data}, to which {self.rival.name} writes: {self.suggest_remedy()}"

    def suggest_remedy(self) -> str:
        """Return advice on how to separate two tasks, or to permit both."""
        is_folder = self.access.source.startswith("/")
        if self.writer.service == self.rival.service:
            return "run only one container of the service"
        remedy = f"use another {'folder or node' if is_folder else 'volume'}, or mount it read-only"
        label = f"both services {SHARED_FOLDERS}=TARGET" if is_folder else f"it {VOLUME_USE}=shared"
        if not (self.access.is_database or self.rival_access.is_database):
            return f"{remedy}; or, if two writers are safe, label {label}"
        if self.writer.is_in_stack_of(self.rival):
            # On shared data, a task with a port would start beside its predecessor by default.
            label += ", and give both the update order stop-first"
        elif is_permitted(
            self.writer, self.access, self.rival, self.rival_access, ignores_guesses=True
        ):
            label = f"both services {DATABASE}=none"
        else:
            return remedy
        return f"{remedy}; or, if the servers keep separate files, label {label}"

    def to_error(self) -> SecondWriter:
        """Return the error with which the node refuses the start."""
        if self.writer.kind is WriterKind.TASK:
            return SecondWriter(f"the task needs {self.describe()}")
        return SecondWriter(
            f"{describe_data(self.rival_access.source)} allows one writer, and the task "
            f"{self.rival.name} writes to it: mount it read-only, or remove the task's service "
            "first"
        )


def select_writer_labels(task_labels: Mapping[str, str]) -> dict[str, str]:
    """Return the container labels that carry a task's guards to the engine."""
    labels = {key: task_labels[key] for key in GUARD_LABELS if task_labels.get(key)}
    if targets := SHARED_FOLDERS.find(task_labels):
        labels[_SHARED_TARGETS_LABEL] = ",".join(targets)
    if base := BUILT_DATABASE.read(task_labels):
        labels[_DATABASE_LABEL] = base
    if (is_server := find_declared_server(task_labels)) is not None:
        labels[_SERVER_LABEL] = "true" if is_server else ""
    return labels | {k: task_labels[n] for k, n in _DECLARATION_LABELS.items() if n in task_labels}


def get_server_mark(labels: Mapping[str, str]) -> bool | None:
    """Return `Writer.is_declared_server`, given the result of `select_writer_labels`."""
    return bool(labels[_SERVER_LABEL]) if _SERVER_LABEL in labels else None


def get_writer_image(image: str, labels: Mapping[str, str]) -> str:
    """Return a writer's image; a built database has the name of its base, and its own digest."""
    _, separator, digest = image.partition("@")
    return f"{base}{separator}{digest}" if (base := labels.get(_DATABASE_LABEL)) else image


def find_bound_folder(driver_options: Mapping[str, str]) -> str:
    """Return the host path behind a local volume with the option `o=bind`; otherwise ""."""
    is_bind = not {"bind", "rbind"}.isdisjoint(driver_options.get("o", "").split(","))
    device = driver_options.get("device", "")
    return clean_target(device) if is_bind and device.startswith("/") else ""


def iter_writable_mounts(mounts: Iterable[Mount]) -> Iterator[WritableMount]:
    """Yield the named volumes and the folders that a spec mounts for writing."""
    for mount in mounts:
        if mount.Type.lower() in ("", "bind", "volume") and mount.Source and not mount.ReadOnly:
            options = mount.VolumeOptions
            driver = options and options.DriverConfig
            yield WritableMount(
                source=mount.Source,
                target=mount.Target,
                subpath=(options and options.Subpath) or "",
                real_path=find_bound_folder((driver and driver.Options) or {}),
                is_shared=VOLUME_USE.find((options and options.Labels) or {}) is VolumeUse.SHARED,
            )


def build_accesses(
    image: str, mounts: Iterable[WritableMount], labels: Mapping[str, str]
) -> tuple[WriteAccess, ...]:
    """Return an access for each name of each mount. `labels` come from `select_writer_labels`."""
    single, exclusive, private, shared_targets = (
        labels.get(key, "").split(",") for key in (*GUARD_LABELS, _SHARED_TARGETS_LABEL)
    )
    declaration = {name: labels[key] for key, name in _DECLARATION_LABELS.items() if key in labels}
    accesses: list[WriteAccess] = []
    for mount in mounts:
        is_folder, target = mount.source.startswith("/"), clean_target(mount.target)
        source = clean_target(mount.source) if is_folder else mount.source
        accesses += (
            WriteAccess(
                source=source,
                location=posixpath.normpath(f"{base}/{mount.subpath}"),
                is_database=is_database(get_writer_image(image, labels), target, declaration),
                is_shared=mount.is_shared or (is_folder and target in shared_targets),
                is_single=source in single or source in exclusive,
                is_exclusive=source in exclusive,
                is_private=source in private,
            )
            for base in dict.fromkeys((source, mount.real_path or source))
            if not (base.startswith("/") and is_system_path(base))
        )
    return tuple(accesses)


def check_manual_start(writer: Writer) -> None:
    """Refuse to start a task's container without its agent. Errors: SecondWriter."""
    if writer.needs_agent:
        raise SecondWriter(
            f"{writer.name} is not a running task of a service, and could become a second writer "
            f"of its data: to get a new task, run `docker service update --force {writer.service}`"
        )


def is_same_program(first: Writer, second: Writer) -> bool:
    """Return whether two writers are both database servers, or run one image with one command."""
    if first.command == second.command and _is_same_image(first.image, second.image):
        return True
    return first.is_server and second.is_server


def is_permitted(
    writer: Writer, access: WriteAccess, rival: Writer, held: WriteAccess, *, ignores_guesses: bool
) -> bool:
    """Return whether `writer` may start while `rival` holds an overlapping access."""
    is_judged = not ignores_guesses or bool(writer.is_declared_server or rival.is_declared_server)
    is_same = is_judged and is_same_program(writer, rival)
    if writer.kind is rival.kind is WriterKind.TASK:
        return _may_tasks_share(writer, access, rival, held, is_same=is_same)
    has_same_command = writer.command == rival.command
    is_copy = is_same or (is_judged and has_same_command)
    if rival.kind is not WriterKind.TASK:
        return not _excludes_outsider(access, held, is_same=is_same, is_copy=is_copy)
    if writer.kind is WriterKind.SHORT_LIVED and not (is_same or has_same_command):
        return True
    return not _excludes_outsider(held, access, is_same=is_same, is_copy=is_copy)


def _may_tasks_share(
    writer: Writer, access: WriteAccess, rival: Writer, held: WriteAccess, *, is_same: bool
) -> bool:
    """Judge two tasks. is_same:  they run the same program."""
    if writer.service == rival.service:
        # A task without the guard may date from a time when the service had several replicas.
        is_server = access.is_database and not held.is_shared and is_same
        return not (access.is_single and (held.is_single or is_server))
    is_foreign, both = not writer.is_in_stack_of(rival), (access, held)
    guards_database = any(side.is_database and side.is_single for side in both)
    # One label suffices, as an external volume can have none. It opens no other stack's database.
    if any(side.is_shared for side in both) and not (is_foreign and guards_database):
        return True
    if is_foreign and any(side.is_private for side in both):
        return False
    return not (guards_database and is_same)


def _excludes_outsider(
    access: WriteAccess, outside_access: WriteAccess, *, is_same: bool, is_copy: bool
) -> bool:
    """Judge a task's access. is_same, is_copy:  the outsider has its program; or its command."""
    if access.is_single and access.is_database and is_same:
        return True
    # Before the defaults 0.5.0, a parent or a child of a folder does not count.
    is_same_data = access.is_private or access.source == outside_access.source
    return access.is_exclusive and (is_same_data or is_copy)


def _is_same_image(first: str, second: str) -> bool:
    """Compare digests too, since each service gives a shared build its own name."""
    has_same_digest = first.partition("@")[2] == second.partition("@")[2] != ""
    return has_same_digest or _get_name(first) == _get_name(second)


def _get_name(image: str) -> str:
    """Return the last part of an image's repository, which a mirror or a new tag leaves alone."""
    return image.partition("@")[0].rpartition("/")[2].partition(":")[0]
