"""The dependencies of leases and identity tokens."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass, field
from typing import Any, Final

from agent.executor.task_storage import CredentialFiles
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import SkepError
from skep.process.backoff import RandomSource
from skep.process.clock import Clock

# A task's entries in `CredentialFiles` are named by appending these suffixes to the task id.
LEASES_SUFFIX: Final = ".leases"
IDENTITY_SUFFIX: Final = ".identity"


@dataclass(frozen=True, slots=True)
class IdentityToken:
    """A task's JWT. A token for Vault also carries `VaultSettings`, encoded as MessagePack."""

    value: str = field(repr=False)
    lifetime_s: int
    vault_settings: bytes = b""


@dataclass(frozen=True, slots=True)
class CredentialsEnv:
    """The environment of a node's leases and identity tokens.

    issue_token:  requests a JWT from a manager, given a task id, audience and lifetime in seconds.
    spawn:        runs a coroutine in a background task, whose result is the error raised, if any.
    """

    files: CredentialFiles
    clock: Clock
    random: RandomSource
    issue_token: Callable[[str, str, int], Awaitable[IdentityToken]]
    spawn: Callable[[Coroutine[Any, Any, None]], asyncio.Task[SkepError | None]]
    get_compatibility_level: Callable[[], CompatibilityLevel]
