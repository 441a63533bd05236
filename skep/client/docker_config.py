"""Read Docker's client configuration: config.json and the context store."""

from __future__ import annotations

import argparse
import os
from pathlib import Path
from typing import TypeVar

import msgspec
from msgspec import Struct

from skep.api.errors import InvalidArgument, NotFound
from skep.api.types.registry import AuthConfig

T = TypeVar("T")

DEFAULT_CONTEXT = "default"
LOGIN_KEY = "SkepLogin"


class DockerConfig(Struct, frozen=True, rename="camel"):
    """The keys of config.json that `skep` uses."""

    current_context: str | None = None
    auths: dict[str, AuthConfig] | None = None
    creds_store: str | None = None
    cred_helpers: dict[str, str] | None = None


class ContextEndpoint(Struct, frozen=True):
    """The Docker endpoint of a context."""

    Host: str = ""
    SkipTLSVerify: bool = False


class _ContextEndpoints(Struct, frozen=True):
    docker: ContextEndpoint


class _ContextMetadata(Struct, frozen=True):
    Endpoints: _ContextEndpoints
    Metadata: object = None


def get_default_config_dir() -> Path:
    """Return Docker's default config directory: $DOCKER_CONFIG or ~/.docker."""
    return Path(os.environ.get("DOCKER_CONFIG") or os.path.expanduser("~/.docker"))


def get_config_dir(args: argparse.Namespace) -> Path:
    """Return Docker's config directory, honouring --config."""
    return Path(args.docker_config) if args.docker_config else get_default_config_dir()


def read_config(config_dir: Path) -> DockerConfig:
    """Parse config.json, which need not exist. Errors: InvalidArgument if it is corrupt."""
    return read_json(config_dir / "config.json", DockerConfig) or DockerConfig()


def get_context_dirs(config_dir: Path, name: str) -> tuple[Path, Path]:
    """Return the directories of a context's metadata and of its TLS files."""
    import hashlib  # noqa: PLC0415 - slow to import

    contexts, digest = config_dir / "contexts", hashlib.sha256(os.fsencode(name)).hexdigest()
    return contexts / "meta" / digest, contexts / "tls" / digest


def read_context(config_dir: Path, name: str) -> tuple[ContextEndpoint, Path]:
    """Return a context's Docker endpoint and its TLS directory, which need not exist.

    Errors:  NotFound; InvalidArgument if the context is corrupt.
    """
    meta_dir, tls_dir = get_context_dirs(config_dir, name)
    metadata = read_json(meta_dir / "meta.json", _ContextMetadata)
    if metadata is None:
        raise NotFound(
            f'context "{name}" does not exist in {config_dir}: choose one from `docker context ls`'
        )
    return metadata.Endpoints.docker, tls_dir / "docker"


def is_login_context(config_dir: Path, name: str) -> bool:
    """Return whether `skep login` has written a context for a manager."""
    meta_dir, _ = get_context_dirs(config_dir, name)
    context = read_json(meta_dir / "meta.json", _ContextMetadata)
    metadata = context.Metadata if context else None
    return isinstance(metadata, dict) and LOGIN_KEY in metadata


def list_context_names(config_dir: Path) -> list[str]:
    """Return the names of all contexts. Errors: InvalidArgument if a context is corrupt."""
    files = config_dir.glob("contexts/meta/*/meta.json")
    contexts = filter(None, (read_json(file, dict[str, object]) for file in files))
    return [DEFAULT_CONTEXT, *sorted(str(context.get("Name")) for context in contexts)]


def read_json(file: Path, content_type: type[T]) -> T | None:
    """Decode a JSON file. Return None if the file is missing or empty."""
    try:
        content = file.read_bytes().removeprefix(b"\xef\xbb\xbf").strip()
        return msgspec.json.decode(content, type=content_type) if content else None
    except (FileNotFoundError, NotADirectoryError):
        return None
    except OSError as error:
        raise InvalidArgument(f"cannot read {file}: {error.strerror}") from error
    except (msgspec.DecodeError, UnicodeError) as error:
        raise InvalidArgument(f"{file} is damaged: {error}") from error
