"""Find the registry credentials that `docker login` has stored."""

from __future__ import annotations

import base64
import functools
import os
import sys
from pathlib import Path

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from skep.api.errors import InvalidArgument
from skep.api.references import DEFAULT_DOMAIN, parse_normalized
from skep.api.types.registry import AuthConfig
from skep.client.docker_config import read_config

_DOCKER_HUB_KEY = "https://index.docker.io/v1/"
_HELPER_TIMEOUT_S = 120.0  # a helper may ask for a passphrase
_HELPER_NOT_FOUND = "credentials not found"
_TOKEN_USERNAME = "<token>"  # noqa: S105 - marks an identity token


class _HelperResponse(Struct, frozen=True):
    Username: str = ""
    Secret: str = ""


def find_registry_auth(config_dir: Path, image: str) -> str:
    """Return the X-Registry-Auth header for an image; "" if its registry has no credentials.

    Errors:  InvalidArgument for an invalid image name, a damaged entry, or a helper that fails.
    """
    credentials = find_credentials(config_dir, parse_normalized(image).domain)
    if credentials is None:
        return ""
    return base64.urlsafe_b64encode(msgspec.json.encode(credentials)).decode()


def find_credentials(config_dir: Path, domain: str) -> AuthConfig | None:
    """Return the credentials for a registry, if there are any. Errors: InvalidArgument."""
    key = _DOCKER_HUB_KEY if domain == DEFAULT_DOMAIN else domain
    config = read_config(config_dir)
    if helper := (config.cred_helpers or {}).get(key, config.creds_store):
        credentials = _ask_helper(f"docker-credential-{helper}", key)
    else:
        credentials = _find_stored(config.auths or {}, key)
    return None if credentials == AuthConfig() else replace(credentials, serveraddress=key)


def _find_stored(auths: dict[str, AuthConfig], key: str) -> AuthConfig:
    """Return an entry of config.json. Old versions of Docker stored URLs as keys."""
    by_host = {name.split("://")[-1].partition("/")[0]: entry for name, entry in auths.items()}
    entry = auths.get(key) or by_host.get(key) or AuthConfig()
    if not entry.auth:
        return entry
    try:
        username, password = base64.b64decode(entry.auth).decode().split(":", 1)
    except ValueError:
        raise InvalidArgument(
            f"the credentials for {key} in Docker's config.json are damaged: run `docker login`"
        ) from None
    return replace(entry, username=username, password=password, auth="")


def _find_program(name: str) -> str:
    """Return the program to start. Windows itself finds only `.exe`, but gcloud's is a `.cmd`."""
    if sys.platform == "win32":
        # Not `shutil.which`, which prefers the working directory there.
        for directory in filter(os.path.isabs, os.get_exec_path()):
            for suffix in (".exe", ".cmd", ".bat"):
                if os.path.isfile(path := os.path.join(directory, name + suffix)):
                    return path
    return name


@functools.cache
def _ask_helper(program: str, key: str) -> AuthConfig:
    import subprocess  # noqa: PLC0415 - slow to import

    failure = f"cannot get the credentials for {key} from {program}"
    try:
        result = subprocess.run(
            [_find_program(program), "get"],
            input=key.encode(),
            stdout=subprocess.PIPE,
            timeout=_HELPER_TIMEOUT_S,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise InvalidArgument(f"{failure}, which Docker's config.json names: {error}") from error
    if result.returncode:
        reason = result.stdout.decode(errors="replace").strip()
        if _HELPER_NOT_FOUND in reason:
            return AuthConfig()
        raise InvalidArgument(f"{failure}: {reason or f'exit code {result.returncode}'}")
    try:
        response = msgspec.json.decode(result.stdout, type=_HelperResponse)
    except msgspec.DecodeError as error:
        raise InvalidArgument(f"{failure}: invalid response: {error}") from error
    if response.Username == _TOKEN_USERNAME:
        return AuthConfig(identitytoken=response.Secret)
    return AuthConfig(username=response.Username, password=response.Secret)
