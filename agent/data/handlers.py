"""The function for each type of step."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Any, Final

from agent.data import commands, dumps, staging, trials
from agent.data.cluster import steps as cluster
from agent.data.copy.source import CopySource
from agent.data.copy.standby_target import (
    find_left_files,
    read_standby_copy,
    seed_move,
    update_standby_copy,
)
from agent.data.copy.target import CopyTarget
from agent.data.env import DataEnv, StepProgress
from agent.data.restic import backup, fetch, repository
from skep.api.types.data import volume_steps as steps

StepHandler = Callable[[DataEnv, Any, StepProgress], Awaitable[object]]
"""Takes a step and returns its result. The leader retries a step that raises `Unavailable`."""

HANDLERS: Final[Mapping[type, StepHandler]] = {
    steps.BackUpImage: cluster.back_up_image,
    steps.BackUpState: cluster.back_up_state,
    steps.ForgetClusterSnapshots: cluster.forget_cluster_snapshots,
    steps.ListClusterSnapshots: cluster.list_cluster_snapshots,
    steps.StageState: cluster.stage_state,
    steps.FlushTask: commands.flush_task,
    steps.StageDump: dumps.stage_dump,
    steps.ReadStandbyCopy: read_standby_copy,
    steps.SeedMove: seed_move,
    steps.RunSwitchover: commands.run_switchover,
    steps.CreateStaging: staging.create_staging,
    steps.DiscardStaging: staging.discard_staging,
    steps.CheckInstall: staging.check_install,
    steps.InstallVolume: staging.install_volume,
    steps.RetireVolume: staging.retire_volume,
    steps.OpenRepository: repository.open_repository,
    steps.BackUpVolume: backup.back_up_volume,
    steps.BackUpVolumes: backup.back_up_volumes,
    steps.ListSnapshots: repository.list_snapshots,
    steps.FetchSnapshot: fetch.fetch_snapshot,
    steps.ForgetSnapshots: repository.forget_snapshots,
    steps.MeasureMemory: trials.measure_memory,
    steps.ExamineTask: trials.examine_task,
    steps.CheckRepository: repository.check_repository,
}


def build_handlers(source: CopySource, target: CopyTarget) -> dict[type, StepHandler]:
    """Return `HANDLERS`, and the handlers that keep state between the steps of a copy."""

    async def discard(env: DataEnv, step: steps.DiscardStaging, progress: StepProgress) -> object:
        source.withdraw(step.OperationID)
        target.forget(step.OperationID)
        return await staging.discard_staging(env, step, progress)

    return {
        **HANDLERS,
        steps.OfferVolumes: source.offer,
        steps.CopyVolumes: target.copy,
        steps.UpdateStandbyCopy: partial(update_standby_copy, target),
        steps.FindLeftFiles: partial(find_left_files, target),
        steps.DiscardStaging: discard,
    }
