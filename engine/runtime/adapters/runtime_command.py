"""Build the command line of an OCI runtime: its binary, global options and state directory."""

from __future__ import annotations

import shutil
from functools import lru_cache
from pathlib import Path

from engine.runtime.core.runtime_errors import RuntimeFailed
from engine.settings import RuntimeBinary

PRIVATE_STATE_DIRECTORY = "state"
"""If a bundle has this subdirectory, the runtime stores its state there."""


@lru_cache(maxsize=64)
def find_binary(path: str) -> str:
    """Return the absolute path of a binary. Errors: RuntimeFailed if it does not exist."""
    resolved = shutil.which(path)
    if resolved is None:
        raise RuntimeFailed(f"{path}: executable file not found in $PATH", 128)
    return str(Path(resolved).absolute())


def get_runtime_name(runtime: RuntimeBinary) -> str:
    """Return the runtime's short name (runc)."""
    return Path(runtime.path).name


def state_root(exec_root: Path, runtime: RuntimeBinary, container_id: str) -> Path:
    """Return the runtime's `--root` directory for a container, which holds its state."""
    private_root = exec_root.joinpath("containers", container_id, PRIVATE_STATE_DIRECTORY)
    if private_root.is_dir():
        return private_root
    return exec_root.joinpath("runtime", get_runtime_name(runtime))


def build_global_arguments(root: Path, runtime: RuntimeBinary, log: Path | None) -> list[str]:
    """Return the runtime's global options; `log` is the file for its JSON error log."""
    arguments = [*runtime.args, "--root", str(root)]
    if log is not None:
        arguments += ["--log", str(log), "--log-format", "json"]
    return arguments
