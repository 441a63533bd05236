"""The options of a plan, a deploy and a rollback."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from msgspec import Struct

if TYPE_CHECKING:
    from collections.abc import Sequence

    from skep.api.types.deploys.stacks import StackDefaults
    from skep.client.compose.files import Files
    from skep.client.core.endpoint import Endpoint
    from skep.client.core.environments import Environment


class WaitOptions(Struct, frozen=True, kw_only=True):
    """How a command prints, and how long it waits. `timeout` is in seconds."""

    prog: str
    quiet: bool = False
    format: str = ""
    detach: bool = False
    timeout: float | None = None
    until_paused: bool = False
    until_stable: bool = False

    @property
    def prints_text(self) -> bool:
        """Whether the standard output is for a person."""
        return not self.quiet and not self.format


class ProjectOptions(Struct, frozen=True, kw_only=True):
    """The files to read, and the stack that they describe.

    files:            the command's one cache, since a pipe can be read only once.
    has_named_stack:  the command line names the stack, and not only its environment.
    cleaning_jobs:    those of a data copy; None if they are not declared.
    may_be_named_after_folder:  neither the command line nor an environment has named the stack.
    """

    stack: str | None
    files: Files
    compose_files: Sequence[str]
    env_files: Sequence[str]
    profiles: Sequence[str]
    environment: Environment | None
    has_named_stack: bool
    ttl_ns: int | None
    cleaning_jobs: Sequence[str] | None
    may_be_named_after_folder: bool


class ImageSource(Struct, frozen=True, kw_only=True):
    """The stack that --from names. `endpoint` and `context` are set if it is in another cluster."""

    stack: str
    endpoint: Endpoint | None = None
    context: str = ""


class ImageOptions(Struct, frozen=True, kw_only=True):
    """Where the images come from. `build` is True for --build, and False for --no-build."""

    docker_config_dir: Path
    resolve_image: str = "always"
    with_registry_auth: bool = False
    build: bool | None = None
    pull: bool = False
    no_cache: bool = False
    source: ImageSource | None = None


class ChangeOptions(Struct, frozen=True, kw_only=True):
    """The options that plans, deploys and rollbacks share.

    restore_secrets:  True for --restore-secrets, and False for --keep-secrets.
    flags_since_0_4:  the given flags that a manager of release 0.3.0 would ignore.
    """

    wait: WaitOptions
    accept: Sequence[str]
    restore_secrets: bool | None
    show_values: bool
    message: str
    deadline_ns: int
    flags_since_0_4: Sequence[str]


class DeployOptions(ChangeOptions, frozen=True, kw_only=True):
    """The options of a deploy, and of its plan. `commit` is None for that of the checkout."""

    project: ProjectOptions
    images: ImageOptions
    defaults: StackDefaults | None
    data_source: str
    commit: str | None
    prune: bool
    replace: bool
    queue: bool
    skip_canary: bool
    all_notes: bool
    plan_id: str = ""
    fail_on_hazards: bool = False

    @property
    def waits_for_turn(self) -> bool:
        """Whether a deploy in progress delays this deploy, instead of refusing it."""
        return self.queue or self.replace


class RollbackOptions(ChangeOptions, frozen=True, kw_only=True):
    """The options of a rollback.

    to:         the target revision; 0 for the previous release.
    if_latest:  unless 0, the rollback is refused if another revision is the newest.
    """

    stack: str
    to: int
    now: bool
    dry_run: bool
    if_latest: int = 0
