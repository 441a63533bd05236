"""restic's commands on one repository. They need a data root, but no swarm and no step."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final, Literal, NamedTuple

from msgspec import Struct, structs

from agent.data.restic.core.failures import (
    IncompleteSnapshot,
    PartialListing,
    RepositoryMissing,
    ResticFailed,
)
from agent.data.restic.core.snapshots import ResticSnapshot, SnapshotSpec, format_tags
from agent.data.restic.output import OutputBuffer, Report, StatusReader, decode_output
from agent.data.restic.process import Invocation, Produce, Write
from agent.data.restic.runner import OPEN_TIMEOUT_S, CommandRunner
from agent.data.sandbox.process import VOLUME_PATH, VolumeMount, find_program
from skep.api.backup_repository import describe_address
from skep.api.errors import Conflict, InvalidArgument, Unavailable
from skep.api.types.data.volume_steps import RepositoryAccess
from skep.process.commands import run_command
from skep.process.tasks import run_to_completion
from skep.process.times import to_api_time

_RESET_HINT: Final = "If that is intended, run `skep volume check --reset SECRET`"
_MAX_IDS_PER_COMMAND: Final = 2000
_RESTORE_ROOT: Final = "/skep-restore"
_SPARSE_VERSION: Final = (0, 15, 0)
_SNAPSHOT_ID: Final = re.compile(r"[0-9a-f]{8,64}")


class BackupSummary(Struct, frozen=True):
    """The last message of `restic backup`. restic 0.14 shortens the id: see `find_full_id`.

    error:    names the files that the snapshot lacks.
    skipped:  names the extended attributes that it lacks.
    """

    snapshot_id: str
    total_files_processed: int
    total_bytes_processed: int
    error: str = ""
    skipped: str = ""


class Listing(NamedTuple):
    """The snapshots that restic could read. `skipped` names the others; "" if there are none."""

    snapshots: list[ResticSnapshot]
    skipped: str


class _Stats(Struct, frozen=True):
    total_size: int = 0
    total_uncompressed_size: int = 0


async def read_version() -> tuple[int, ...]:
    """Return restic's version, such as (0, 14, 0). Errors: ProgramMissing, OSError."""
    result = await run_command(find_program("restic"), "version", timeout_s=OPEN_TIMEOUT_S, env={})
    match = re.match(rb"restic (\d+)\.(\d+)\.(\d+)", result.stdout)
    return tuple(map(int, match.groups())) if match else (0, 0, 0)


async def can_restore_holes() -> bool:
    """Return whether restic restores zeros as holes. Errors: ProgramMissing, OSError."""
    return await read_version() >= _SPARSE_VERSION


class Restic:
    """A repository. Call `open` first.

    Errors:  every method raises Unavailable if the repository is unreachable or locked,
             ProgramMissing, OSError, and another SkepError for any other failure.
    """

    def __init__(
        self, access: RepositoryAccess, data_root: Path, *, is_background: bool = False
    ) -> None:
        self._access = access
        self._address = describe_address(access.Address)
        self._runner = CommandRunner(access, data_root, is_background=is_background)

    async def open(self, *, may_create: bool = False) -> str:
        """Return the repository's id, which must be the expected one.

        Errors:  RepositoryMissing, Conflict; InvalidArgument for wrong credentials.
        """
        expected = self._access.ID
        try:
            found = await self._runner.log_in()
        except RepositoryMissing as error:
            if expected:
                raise RepositoryMissing(
                    f"{error.message} any more, or this node cannot see it. Skep does not create "
                    f"it again: restore it, or mount its folder on every node. {_RESET_HINT}"
                ) from None
            if not may_create:
                raise
            # Interrupted, it would leave a key without a configuration, which blocks the next try.
            await run_to_completion(self._runner.create())
            found = await self._runner.read_id()
        if expected and found != expected:
            raise Conflict(
                f"{self._address} has the repository {found[:10]}, not {expected[:10]}: it was "
                "replaced, or the address does not lead to the same place from every node. "
                f"{_RESET_HINT}"
            )
        return found

    @property
    def has_literal_password(self) -> bool:
        """Whether the opened repository has the password exactly as the secret spells it."""
        return self._runner.has_literal_password

    async def back_up_folder(self, mount: VolumeMount, spec: SnapshotSpec) -> BackupSummary:
        """Save all of a folder under the path `VOLUME_PATH`. Errors: IncompleteSnapshot."""
        return _require_complete(await self.back_up_changes(mount, spec, ""))

    async def back_up_changes(
        self,
        mount: VolumeMount,
        spec: SnapshotSpec,
        parent_id: str,
        excluded: Sequence[str] = (),
        report: Report | None = None,
    ) -> BackupSummary:
        """Save a folder's readable files; those with the parent's times are taken from there.

        restic never searches for a parent itself: any damaged snapshot would fail the search.
        """
        parent = f"--parent={_check_id(parent_id)}" if parent_id else "--force"
        arguments = [parent, *(f"--exclude={VOLUME_PATH}/{pattern}" for pattern in excluded)]
        try:
            return await self._back_up(Invocation([*arguments, VOLUME_PATH], mount), spec, report)
        except ResticFailed:
            if not parent_id or (await self._list([parent_id])).snapshots:
                raise
        return await self.back_up_changes(mount, spec, "", excluded, report)

    async def back_up_stream(
        self, name: str, produce: Produce, spec: SnapshotSpec, report: Report | None = None
    ) -> BackupSummary:
        """Save a stream as the file `/NAME`. If `produce` fails, restic saves no snapshot."""
        arguments = ["--stdin", f"--stdin-filename={name}", "--force"]
        source = Invocation(arguments, produce=produce)
        return _require_complete(await self._back_up(source, spec, report))

    async def list_snapshots(self, tags: dict[str, str] | None = None) -> list[ResticSnapshot]:
        """Return all snapshots that have these tags, complete or not. Errors: PartialListing."""
        snapshots, skipped = await self.list_readable(tags)
        if skipped:
            raise PartialListing(skipped)
        return snapshots

    async def list_readable(self, tags: dict[str, str] | None = None) -> Listing:
        """List the readable snapshots that have these tags. Delete and choose nothing by this."""
        filters = [f"--tag={format_tags(tags)}"] if tags else []
        if not (listing := await self._list(filters)).skipped:
            return listing
        # The damage may be in the cache, or another node may just have deleted the snapshot.
        return await self._list([*filters, "--no-cache"])

    async def measure(self, snapshot_id: str, mode: Literal["restore-size", "raw-data"]) -> int:
        """Return the bytes of a snapshot's files, or of its distinct data; 0 if unreadable."""
        output = OutputBuffer()
        arguments = ["stats", "--no-lock", "--json", f"--mode={mode}", _check_id(snapshot_id)]
        await self._runner.run(Invocation(arguments, consume=output.feed))
        stats = decode_output(output.content.strip().rpartition(b"\n")[2], _Stats)
        return max(stats.total_size, stats.total_uncompressed_size)

    async def find_full_id(self, snapshot_id: str) -> str:
        """Return a snapshot's id in the form that `list_snapshots` has."""
        if len(snapshot_id) == 64:
            return snapshot_id
        # A listing derives the key again, which takes half a second.
        if cached_id := await self._runner.find_cached_id(_check_id(snapshot_id)):
            return cached_id
        match (await self._list([snapshot_id])).snapshots:
            case [snapshot]:
                return snapshot.id
        raise Unavailable(f"the repository {self._address} does not list its new snapshot")

    async def restore_folder(
        self, snapshot_id: str, mount: VolumeMount, report: Report | None = None
    ) -> bool:
        """Restore and verify a snapshot of `back_up_folder`; return whether holes are restored.

        Like all reads, it takes no lock: a prune can make it fail, but never give it wrong data.
        """
        is_sparse = await can_restore_holes()
        arguments = ["restore", _check_id(snapshot_id), "--no-lock", "--json", "--verify"]
        arguments += [f"--target={_RESTORE_ROOT}", *(["--sparse"] if is_sparse else [])]
        # All else below the target is read-only, whatever paths a snapshot has.
        mount = replace(mount, is_writable=True, target=_RESTORE_ROOT + VOLUME_PATH)
        await self._runner.run(Invocation(arguments, mount, consume=StatusReader(report).feed))
        return is_sparse

    async def read_stream(self, snapshot_id: str, name: str, write: Write) -> None:
        """Pass a snapshot of `back_up_stream` to `write`. It is whole only if this returns."""
        arguments = ["dump", "--no-lock", _check_id(snapshot_id), f"/{name}"]
        await self._runner.run(Invocation(arguments, consume=write))

    async def forget(self, snapshot_ids: Sequence[str]) -> None:
        """Delete snapshots, but not their data."""
        ids = [_check_id(snapshot_id) for snapshot_id in snapshot_ids]
        for start in range(0, len(ids), _MAX_IDS_PER_COMMAND):
            await self._delete(["forget", *ids[start:][:_MAX_IDS_PER_COMMAND]])

    async def prune(self) -> None:
        """Delete the data that no snapshot uses."""
        await self._delete(["prune"])

    async def check(self, part: int, parts: int) -> None:
        """Check the repository's structure, and read a part of its data."""
        arguments = ["check", f"--read-data-subset={part}/{parts}"]
        try:
            # Without its exclusive lock, a check neither waits for a backup nor blocks one.
            await self._runner.run(Invocation([*arguments, "--no-lock"]))
        except ResticFailed:
            # Another user's prune looks like damage.
            await self._runner.run_locked(Invocation(arguments))

    async def _delete(self, arguments: list[str]) -> None:
        if skipped := await self._runner.run_locked(Invocation(arguments)):
            raise ResticFailed(
                f"restic {arguments[0]} has left files in the repository {self._address}: {skipped}"
            )

    async def _list(self, filters: list[str]) -> Listing:
        output = OutputBuffer()
        arguments = ["snapshots", "--no-lock", "--json", *filters]
        skipped = await self._runner.run(Invocation(arguments, consume=output.feed))
        if output.content.strip() == b"null":
            return Listing([], skipped)
        snapshots = await asyncio.to_thread(decode_output, output.content, list[ResticSnapshot])
        return Listing(snapshots, skipped)

    async def _back_up(
        self, source: Invocation, spec: SnapshotSpec, report: Report | None
    ) -> BackupSummary:
        time = to_api_time(spec.time_ns).replace("T", " ").removesuffix("Z")
        arguments = ["backup", "--json", f"--host={spec.host}", f"--time={time}"]
        arguments += [f"--tag={format_tags(spec.tags)}", *source.arguments]
        reader = StatusReader(report)
        invocation = replace(source, arguments=arguments, consume=reader.feed)
        try:
            error, skipped = "", await self._runner.run_locked(invocation)
        except IncompleteSnapshot as failure:
            if not reader.summary:
                raise
            error, skipped = failure.message, ""
        summary = decode_output(reader.summary, BackupSummary)
        return structs.replace(summary, error=error, skipped=skipped)


def _require_complete(summary: BackupSummary) -> BackupSummary:
    if summary.error:
        raise IncompleteSnapshot(summary.error)
    return summary


def _check_id(snapshot_id: str) -> str:
    if not _SNAPSHOT_ID.fullmatch(snapshot_id):
        raise InvalidArgument(f"{snapshot_id[:70]!r} is not the id of a snapshot")
    return snapshot_id
