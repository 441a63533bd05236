"""The dependencies of leases and identity tokens."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass
from typing import Any, Final

from agent.ports.dispatcher import IdentityToken
from agent.ports.task_storage import CredentialFiles
from skep.api.errors import SkepError
from skep.process.backoff import RandomSource
from skep.process.clock import Clock

# A task's entries in `CredentialFiles` are its id with these suffixes.
LEASES_SUFFIX: Final = ".leases"
IDENTITY_SUFFIX: Final = ".identity"


@dataclass(frozen=True, slots=True)
class CredentialsEnv:
    """The environment of a node's leases and identity tokens.

    issue_token:  asks a manager for a JWT, by task id, audience and lifetime in seconds.
    spawn:        runs a coroutine in the background; the asyncio task returns its error.
    """

    files: CredentialFiles
    clock: Clock
    random: RandomSource
    issue_token: Callable[[str, str, int], Awaitable[IdentityToken]]
    spawn: Callable[[Coroutine[Any, Any, None]], asyncio.Task[SkepError | None]]
