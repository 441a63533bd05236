"""The sources of secrets' values: they answer a create, a deploy or a rotation that has no data."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from secrets import token_bytes
from typing import Final, TypeAlias

from manager.routing.env import ClusterEnv
from manager.secrets.drivers.core.admission import is_plugin_secret
from manager.secrets.generate.core import settings as generate_settings
from manager.secrets.generate.core.values import generate_value
from manager.secrets.vault.core import groups as sync_groups
from manager.state.core.transaction import Transaction
from manager.state.objects.config import Config
from manager.state.objects.secret import Secret
from skep.api.types.contents import Cause, RotateResponse
from skep.api.types.secrets import SecretSpec
from skep.vault.core.sources import has_same_lease, is_leased, is_synced, validate_labels

Rotation: TypeAlias = Callable[[Transaction], RotateResponse]


def _has_same_driver(stored: SecretSpec, new: SecretSpec) -> bool:
    return stored.Driver == new.Driver


@dataclass(frozen=True, slots=True, kw_only=True)
class SecretSource:
    """The origin of the values of one kind of secret.

    matches:  returns whether a secret gets its values from this source.
    fetch:    returns the next value, or b"" if each task fetches its own. It writes nothing,
              because a dry run calls it too.
    refusal:  why the secret takes no value from a user; empty if it does.
    has_same_value:  returns whether a new spec asks for the same value as the stored spec.
    collect_labels:  returns a spec's settings as labels, which then replace its driver's options.
    prepare_rotation:  replaces `fetch` in a rotation: given the author, returns the whole change.
    """

    matches: Callable[[SecretSpec], bool]
    fetch: Callable[[ClusterEnv, Secret], Awaitable[bytes]]
    cause: Cause
    refusal: str = ""
    has_same_value: Callable[[SecretSpec, SecretSpec], bool] = _has_same_driver
    collect_labels: Callable[[SecretSpec], Mapping[str, str]] | None = None
    prepare_rotation: Callable[[ClusterEnv, Secret, str], Awaitable[Rotation]] | None = None


async def _fetch_no_data(_env: ClusterEnv, _secret: Secret) -> bytes:
    """Return the data of a secret whose value is fetched for each task."""
    return b""


async def _generate(_env: ClusterEnv, secret: Secret) -> bytes:
    return generate_value(generate_settings.parse_settings(secret.spec).value, token_bytes)


async def _fetch_synced(env: ClusterEnv, secret: Secret) -> bytes:
    from manager.secrets.vault.sync import fetch_value  # noqa: PLC0415 - it imports the rotation

    return await fetch_value(env, secret)


async def _prepare_sync(env: ClusterEnv, secret: Secret, author: str) -> Rotation:
    from manager.secrets.vault.sync import prepare_sync  # noqa: PLC0415 - it imports the rotation

    return await prepare_sync(env, secret, author)


SOURCES: Final[tuple[SecretSource, ...]] = (
    # The first match wins.
    SecretSource(
        matches=is_leased,
        fetch=_fetch_no_data,
        cause=Cause.RENEWED,
        refusal="each task gets its own value from Vault",
        has_same_value=has_same_lease,
        collect_labels=validate_labels,
    ),
    SecretSource(
        matches=is_synced,
        fetch=_fetch_synced,
        cause=Cause.SYNCED,
        refusal="it follows Vault. Change the value there, or omit the file to sync now",
        has_same_value=sync_groups.has_same_value,
        collect_labels=validate_labels,
        prepare_rotation=_prepare_sync,
    ),
    SecretSource(
        matches=generate_settings.is_generated,
        fetch=_generate,
        cause=Cause.GENERATED,
        has_same_value=generate_settings.has_same_value,
        collect_labels=generate_settings.collect_labels,
    ),
    SecretSource(
        matches=is_plugin_secret,
        fetch=_fetch_no_data,
        cause=Cause.RENEWED,
        refusal="its driver supplies the value",
    ),
)


def find_source(version: Secret | Config) -> SecretSource | None:
    """Return the source of a secret's values, or None if users supply them."""
    if isinstance(version, Config):
        return None
    return next((source for source in SOURCES if source.matches(version.spec)), None)
