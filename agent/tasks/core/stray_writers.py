"""Find containers that write to a task's data without permission.

The engine starts no such container, but an older release may have. They are reported and never
stopped, since only the user knows which of two servers has the clients.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator

from skep.api.behavior_changes.v0_5_data import SECOND_DATABASE_SERVERS
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.data.claims import describe_data
from skep.api.types.monitoring.node_health import NodeProblem
from skep.api.writer_index import WriterIndex
from skep.api.writers import WriterKind


def list_stray_writers(
    writers: WriterIndex, ended_ids: Collection[str], level: CompatibilityLevel
) -> list[NodeProblem]:
    """Return a problem for each stray writer. The managers report conflicts between live tasks.

    ended_ids:  the containers of ended tasks whose data has a home.
    """
    return [
        NodeProblem(
            reason="stray-writer",
            message=f"the container {name} is not a running task, but can write to "
            f"{describe_data(source)}: remove it with `docker stop` and `docker rm` there",
        )
        for name, source in sorted(dict(_iter_strays(writers, ended_ids, level)).items())
    ]


def _iter_strays(
    writers: WriterIndex, ended_ids: Collection[str], level: CompatibilityLevel
) -> Iterator[tuple[str, str]]:
    ignores_guesses = SECOND_DATABASE_SERVERS.is_disabled_at(level)
    for writer in writers:
        if writer.id in ended_ids:
            yield writer.name, writer.accesses[0].source
        elif writer.kind is not WriterKind.TASK and (
            conflict := writers.find_conflict(writer, ignores_guesses=ignores_guesses)
        ):
            yield writer.name, conflict.rival_access.source
