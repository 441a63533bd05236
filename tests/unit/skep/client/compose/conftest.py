"""A fixture that writes files and loads them as a stack."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from skep.api.types.container_spec import ContainerSpec
from skep.api.types.deploys.stacks import StackDefaults, StackSettings
from skep.api.types.services import ServiceSpec
from skep.client.compose.core.report import ComposeError
from skep.client.compose.load import LoadedStack, load_stack


class Folder:
    """A project's folder. Each method first writes its text to compose.yaml."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def write(self, name: str, content: str | bytes) -> None:
        path = self.path / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content.encode() if isinstance(content, str) else content)

    def load(
        self, text: str | bytes, shell: Mapping[str, str] | None = None, **options: Any
    ) -> LoadedStack:
        self.write("compose.yaml", text)
        return load_stack([], "shop", shell or {}, cwd=self.path, **options)

    def load_new(self, text: str, shell: Mapping[str, str] | None = None) -> LoadedStack:
        """Load the file for a stack that does not exist."""
        settings = StackSettings(Defaults=StackDefaults.V0_4, IsNew=True)
        return self.load(text, shell, fetch_settings=lambda _: settings)

    def load_after(self, deployed: LoadedStack, text: str) -> LoadedStack:
        """Load the file for the stack of an earlier reading."""
        settings = StackSettings(Defaults=StackDefaults.V0_4, Project=deployed.project)
        return self.load(text, fetch_settings=lambda _: settings)

    def load_error(self, text: str | bytes, shell: Mapping[str, str] | None = None) -> str:
        with pytest.raises(ComposeError) as raised:
            self.load(text, shell)
        return raised.value.message


def stack_file(keys: str = "") -> str:
    """Return a file for Docker's dialect, with the keys of the service `web` in line 4."""
    return f"services:\n  web:\n    image: app\n    {keys}\n"


def compose_file(keys: str = "") -> str:
    """Return the same file for Compose's dialect."""
    return stack_file(keys) + "name: shop\n"


def get_service(loaded: LoadedStack, name: str = "web") -> ServiceSpec:
    return next(spec for spec in loaded.spec.Services if spec.Name == f"shop_{name}")


def get_container(loaded: LoadedStack) -> ContainerSpec:
    container = get_service(loaded).TaskTemplate.ContainerSpec
    assert container is not None
    return container


@pytest.fixture
def folder(tmp_path: Path) -> Folder:
    return Folder(tmp_path)
