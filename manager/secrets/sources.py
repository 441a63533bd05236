"""The sources that answer `skep secret rotate NAME` when it has no file."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Final

from api.types.contents import Cause
from api.types.secrets import SecretSpec
from manager.cluster.env import ClusterEnv
from manager.core.objects.config import Config
from manager.core.objects.secret import Secret


@dataclass(frozen=True, slots=True, kw_only=True)
class Source:
    """The origin of the values of one kind of secret.

    matches:  returns whether a secret gets its values from this source.
    fetch:    returns the next value, or b"" if each task fetches its own. It writes nothing,
              because a dry run calls it too.
    refusal:  why the secret takes no value from a user; empty if it does.
    """

    matches: Callable[[SecretSpec], bool]
    fetch: Callable[[ClusterEnv, Secret], Awaitable[bytes]]
    cause: Cause
    refusal: str = ""


async def fetch_no_data(_env: ClusterEnv, _secret: Secret) -> bytes:
    """Return the data of a secret whose value is fetched for each task."""
    return b""


SOURCES: Final[tuple[Source, ...]] = (
    # The first match wins.
)


def find_source(version: Secret | Config) -> Source | None:
    """Return the source of a secret's values, or None if users supply them."""
    if isinstance(version, Config):
        return None
    return next((source for source in SOURCES if source.matches(version.spec)), None)
