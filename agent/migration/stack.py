"""`skep migrate --stack-file`: export a swarm's services, configs and readable secrets."""

from __future__ import annotations

from pathlib import Path

from agent.core.migration.stack_file import build_stack, render_stack
from agent.core.migration.stack_losses import list_unexported_settings
from agent.migration.daemon import DaemonClient
from agent.migration.swarm import describe_unsaved_objects, read_swarm
from skep.process.atomic_files import replace_file


def write_stack(docker_api: DaemonClient, file: Path) -> list[str]:
    """Write the stack file and its data files, with mode 0600; return notes for the user.

    Errors:  DaemonError, OSError.
    """
    directory = file.with_name(f"{file.name}.files")
    swarm = read_swarm(docker_api)
    stack, files, notes = build_stack(swarm, directory.name)
    notes += describe_unsaved_objects(docker_api)
    for name, content in files.items():
        directory.mkdir(mode=0o700, exist_ok=True)
        replace_file(directory / name, content)
    replace_file(file, render_stack(stack).encode())
    if unexported_settings := list(list_unexported_settings(swarm)):
        unexported_settings.append("a stack file cannot hold these; --save-swarm keeps them")
    return [*notes, *unexported_settings]
