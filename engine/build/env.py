"""The environment of the builder's verbs."""

from __future__ import annotations

from dataclasses import dataclass

from engine.build.cache import BuildCache
from engine.build.folders import CacheFolders
from engine.build.running import RunningSteps
from engine.containers.env import ContainersEnv
from engine.ports.build_files import BuildFiles
from engine.ports.build_groups import BuildGroups
from engine.ports.build_sources import BuildSources
from engine.ports.step_mounts import StepMounts
from engine.ports.step_runner import StepRunner
from engine.ports.step_trees import StepTrees


@dataclass(frozen=True, slots=True)
class BuildEnv:
    """The ports of the builder.

    `containers` has those that steps share with containers: images, networks, the runtime.
    """

    containers: ContainersEnv
    files: BuildFiles
    sources: BuildSources
    trees: StepTrees
    runner: StepRunner
    groups: BuildGroups
    mounts: StepMounts
    cache: BuildCache
    folders: CacheFolders
    running: RunningSteps
