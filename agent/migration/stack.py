"""Write a swarm's services to a stack file, with its configs and readable secrets beside it."""

from __future__ import annotations

from pathlib import Path

from agent.core.migration.stack_file import stack_of, stack_text
from agent.core.migration.stack_losses import stack_losses
from agent.migration.daemon import DaemonClient
from agent.migration.swarm import read_swarm
from process.atomic_files import replace_file


def write_stack(old: DaemonClient, file: Path) -> list[str]:
    """Write files that only their owner can read; return remarks. Errors: DaemonError, OSError."""
    directory = file.with_name(f"{file.name}.files")
    saved = read_swarm(old)
    stack, files, remarks = stack_of(saved, directory.name)
    for name, content in files.items():
        directory.mkdir(mode=0o700, exist_ok=True)
        replace_file(directory / name, content)
    replace_file(file, stack_text(stack).encode())
    if losses := list(stack_losses(saved)):
        losses.append("a stack file cannot hold these; --save-swarm keeps them")
    return [*remarks, *losses]
