"""A reader's project: a folder with a compose file, on a host of a test cluster."""

from __future__ import annotations

import tempfile
from pathlib import Path
from typing import Any, Self

import yaml

from tests.integration.cluster.host import Host
from tests.manual import shell
from tests.manual.pages import example

OVERLAYS = {
    "production.yaml": example("staging.md", "production.yaml"),
    "staging.yaml": example("staging.md", "staging.yaml"),
    "clean.yaml": example("staging.md", "clean.yaml"),
    "preview.yaml": example("preview-a-branch.md", "preview.yaml"),
}


class Project:
    """A new folder with this `compose.yaml`. A `with` block removes the stack at its end."""

    def __init__(self, host: Host, compose: str) -> None:
        self.host = host
        self.name = yaml.safe_load(compose)["name"]
        self.folder = Path(tempfile.mkdtemp(dir=shell.home(host)))
        (self.folder / "compose.yaml").write_text(compose)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, error_type: object, *_: object) -> None:
        self.host.skep("stack", "rm", self.name, check=error_type is None)

    def override(self, **services: dict[str, Any]) -> None:
        """Add these settings to the file's services, in place of an earlier override."""
        (self.folder / "compose.override.yaml").write_text(yaml.safe_dump({"services": services}))

    def run(self, commands: str, exit_code: int = 0) -> str:
        """Run commands in the folder; return their output."""
        return shell.run(self.host, f"cd {self.folder}\n{commands}", exit_code, timeout_s=240)
