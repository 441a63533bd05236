"""restic's commands on one repository. They need a data root, but no swarm and no step."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

from msgspec import Struct

from agent.data.restic.core.failures import (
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
from skep.api.types.volume_steps import RepositoryAccess
from skep.process.commands import run_command
from skep.process.tasks import run_to_completion
from skep.process.times import to_api_time

_RESET_HINT: Final = "If that is intended, run `skep volume check --reset SECRET`"
_INIT_TIMEOUT_S: Final = 120.0
_MAX_IDS_PER_COMMAND: Final = 2000
_RESTORE_ROOT: Final = "/skep-restore"
_SPARSE_VERSION: Final = (0, 15, 0)
_SNAPSHOT_ID: Final = re.compile(r"[0-9a-f]{8,64}")


class BackupSummary(Struct, frozen=True):
    """The last message of `restic backup`. restic 0.14 shortens the id: see `find_full_id`."""

    snapshot_id: str
    total_files_processed: int
    total_bytes_processed: int


async def read_version() -> tuple[int, ...]:
    """Return restic's version, such as (0, 14, 0). Errors: ProgramMissing, OSError."""
    result = await run_command(find_program("restic"), "version", timeout_s=OPEN_TIMEOUT_S, env={})
    match = re.match(rb"restic (\d+)\.(\d+)\.(\d+)", result.stdout)
    return tuple(map(int, match.groups())) if match else (0, 0, 0)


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
            found = await self._runner.read_id()
        except RepositoryMissing as error:
            if expected:
                raise RepositoryMissing(
                    f"{error.message} any more, or not for this node, and Skep does not create it "
                    f"again: restore it, or mount its folder on every node. {_RESET_HINT}"
                ) from None
            if not may_create:
                raise
            # Interrupted, it would leave a key without a configuration, which blocks the next try.
            await run_to_completion(self._runner.run_briefly(Invocation(["init"]), _INIT_TIMEOUT_S))
            found = await self._runner.read_id()
        if expected and found != expected:
            raise Conflict(
                f"{self._address} has the repository {found[:10]}, not {expected[:10]}: it was "
                "replaced, or the address does not lead to the same place from every node. "
                f"{_RESET_HINT}"
            )
        return found

    async def back_up_folder(
        self, mount: VolumeMount, spec: SnapshotSpec, report: Report | None = None
    ) -> BackupSummary:
        """Save a folder under the path `VOLUME_PATH`. Errors: IncompleteSnapshot."""
        return await self._back_up(Invocation([VOLUME_PATH], mount), spec, report)

    async def back_up_stream(
        self, name: str, produce: Produce, spec: SnapshotSpec, report: Report | None = None
    ) -> BackupSummary:
        """Save a stream as the file `/NAME`. If `produce` fails, restic saves no snapshot."""
        arguments = ["--stdin", f"--stdin-filename={name}", "--force"]
        return await self._back_up(Invocation(arguments, produce=produce), spec, report)

    async def list_snapshots(self, tags: dict[str, str] | None = None) -> list[ResticSnapshot]:
        """Return the snapshots that have all of these tags, complete or not."""
        filters = [f"--tag={format_tags(tags)}"] if tags else []
        return await self._list(filters)

    async def find_full_id(self, snapshot_id: str) -> str:
        """Return a snapshot's id in the form that `list_snapshots` has."""
        if len(snapshot_id) == 64:
            return snapshot_id
        match await self._list([_check_id(snapshot_id)]):
            case [snapshot]:
                return snapshot.id
        raise Unavailable(f"the repository {self._address} does not list its new snapshot")

    async def restore_folder(
        self, snapshot_id: str, mount: VolumeMount, report: Report | None = None
    ) -> bool:
        """Restore and verify a snapshot of `back_up_folder`; return whether holes are restored.

        Like all reads, it takes no lock: a prune can make it fail, but never give it wrong data.
        """
        is_sparse = await read_version() >= _SPARSE_VERSION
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
            await self._runner.run_locked(
                Invocation(["forget", *ids[start:][:_MAX_IDS_PER_COMMAND]])
            )

    async def prune(self) -> None:
        """Delete the data that no snapshot uses."""
        await self._runner.run_locked(Invocation(["prune"]))

    async def check(self, part: int, parts: int) -> None:
        """Check the repository's structure, and read a part of its data."""
        arguments = ["check", f"--read-data-subset={part}/{parts}"]
        try:
            # Without its exclusive lock, a check neither waits for a backup nor blocks one.
            await self._runner.run(Invocation([*arguments, "--no-lock"]))
        except ResticFailed:
            # Another user's prune looks like damage.
            await self._runner.run_locked(Invocation(arguments))

    async def _list(self, filters: list[str]) -> list[ResticSnapshot]:
        output = OutputBuffer()
        arguments = ["snapshots", "--no-lock", "--json", *filters]
        await self._runner.run(Invocation(arguments, consume=output.feed))
        if output.content.strip() == b"null":
            return []
        return await asyncio.to_thread(decode_output, output.content, list[ResticSnapshot])

    async def _back_up(
        self, source: Invocation, spec: SnapshotSpec, report: Report | None
    ) -> BackupSummary:
        time = to_api_time(spec.time_ns).replace("T", " ").removesuffix("Z")
        arguments = ["backup", "--json", f"--host={spec.host}", f"--time={time}"]
        arguments += [f"--tag={format_tags(spec.tags)}", *source.arguments]
        reader = StatusReader(report)
        await self._runner.run_locked(replace(source, arguments=arguments, consume=reader.feed))
        return decode_output(reader.summary, BackupSummary)


def _check_id(snapshot_id: str) -> str:
    if not _SNAPSHOT_ID.fullmatch(snapshot_id):
        raise InvalidArgument(f"{snapshot_id[:70]!r} is not the id of a snapshot")
    return snapshot_id
