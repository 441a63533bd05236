"""The environment of the builder's verbs."""

from __future__ import annotations

from dataclasses import dataclass

from engine.builder.cache.directories import CacheFolders
from engine.builder.cache.store import BuildCache
from engine.builder.ports.cgroups import BuildGroups
from engine.builder.ports.files import BuildFiles
from engine.builder.ports.sources import BuildSources
from engine.builder.ports.step_mounts import StepMounts
from engine.builder.ports.step_runner import StepRunner
from engine.builder.ports.step_trees import StepTrees
from engine.builder.solver.running_steps import RunningSteps
from engine.containers.env import ContainersEnv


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
