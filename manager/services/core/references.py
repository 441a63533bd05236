"""Validate a container's secret and config references, and reject conflicting target files."""

from __future__ import annotations

from skep.api.cluster_errors import InvalidSpec
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.secrets import FileTarget


def check_references(container: ContainerSpec) -> None:
    """Reject broken references to secrets and configs. Errors: InvalidSpec."""
    secrets = _TargetFiles("secret")
    for secret in container.Secrets:
        secrets.add(secret.SecretID, secret.SecretName, secret.File, is_runtime_target=False)
    configs = _TargetFiles("config")
    for config in container.Configs:
        is_runtime_target = config.Runtime is not None
        configs.add(
            config.ConfigID, config.ConfigName, config.File, is_runtime_target=is_runtime_target
        )


class _TargetFiles:
    """Detects two references that have the same target file."""

    def __init__(self, noun: str) -> None:
        self._noun = noun
        self._owners: dict[str, str] = {}

    def add(
        self, ref_id: str, name: str, file: FileTarget | None, *, is_runtime_target: bool
    ) -> None:
        """Record a reference. A runtime target, such as a credential spec, needs no file."""
        noun = self._noun
        if not ref_id or not name:
            raise InvalidSpec(f"malformed {noun} reference")
        if file is None:
            if not is_runtime_target:
                raise InvalidSpec(f"malformed {noun} reference, no target provided")
            return
        if not file.Name:
            raise InvalidSpec(f"malformed file {noun} reference, invalid target file name provided")
        if file.Name in self._owners:
            raise InvalidSpec(
                f"{noun} references '{self._owners[file.Name]}' and '{name}' have a conflicting "
                f"target: '{file.Name}'"
            )
        self._owners[file.Name] = name
