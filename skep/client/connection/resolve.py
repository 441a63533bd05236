"""Choose the daemon from flags, variables and contexts, in the order that `docker` uses.

--context  >  -H  >  DOCKER_HOST  >  DOCKER_CONTEXT  >  currentContext of config.json

An empty variable counts as unset. The `default` context is built from -H or DOCKER_HOST and the TLS
flags and variables. Any other context ignores these settings and uses its own TLS files.
"""

from __future__ import annotations

import argparse
import os
from pathlib import Path

from msgspec.structs import replace

from skep.api.errors import InvalidArgument, SkepError
from skep.client.command import UsageError
from skep.client.connection.token import TOKEN_VARIABLE, read_token_variable
from skep.client.core.endpoint import DEFAULT_SOCKET, Endpoint, TlsFiles, parse_endpoint
from skep.client.docker_config import (
    DEFAULT_CONTEXT,
    get_config_dir,
    get_default_config_dir,
    is_login_context,
    read_config,
    read_context,
)


def resolve_endpoint(args: argparse.Namespace) -> Endpoint:
    """Return the daemon endpoint selected by the connection flags in `args`.

    Errors:  SkepError. A missing or damaged context never falls back to the local daemon.
    """
    context = choose_context(args)
    if context != DEFAULT_CONTEXT:
        return read_context_endpoint(get_config_dir(args), context)
    address = os.environ.get("DOCKER_HOST", "") if args.host is None else args.host
    tls = _choose_tls_files(args)
    if not address and tls is None and not os.access(DEFAULT_SOCKET, os.W_OK):
        from skep.client.connection.rootless import find_rootless_address  # noqa: PLC0415 - rare

        address = find_rootless_address()
    endpoint = parse_endpoint(address, tls)
    return endpoint if args.tlscacert else _pin_ca_by_token(endpoint)


def choose_context(args: argparse.Namespace) -> str:
    """Return the name of the context to use. Errors: SkepError."""
    if args.context:
        if args.host is not None:
            raise UsageError("conflicting options: either specify --host or --context, not both")
        return str(args.context)
    if args.host is not None or os.environ.get("DOCKER_HOST"):
        return DEFAULT_CONTEXT
    return (
        os.environ.get("DOCKER_CONTEXT")
        or read_config(get_config_dir(args)).current_context
        or DEFAULT_CONTEXT
    )


def uses_current_context(args: argparse.Namespace) -> bool:
    """Return whether DOCKER_CONTEXT or config.json, rather than a flag, selects a context."""
    if args.context or args.docker_config:
        return False
    try:
        return choose_context(args) != DEFAULT_CONTEXT
    except SkepError:  # a damaged config.json
        return True


def read_context_endpoint(config_dir: Path, name: str) -> Endpoint:
    """Return a context's daemon endpoint. Errors: NotFound, InvalidArgument."""
    daemon, tls_dir = read_context(config_dir, name)
    if not daemon.Host.strip():
        raise InvalidArgument(
            f'context "{name}" has no address: set one with `docker context update`'
        )
    ca, cert, key = (_find_file(tls_dir / file) for file in ("ca.pem", "cert.pem", "key.pem"))
    uses_tls = daemon.SkipTLSVerify or ca or cert or key
    endpoint = parse_endpoint(
        daemon.Host, TlsFiles(not daemon.SkipTLSVerify, ca, cert, key) if uses_tls else None
    )
    if endpoint.scheme == "ssh" and endpoint.path == DEFAULT_SOCKET:
        return replace(endpoint, is_setup_context=True)
    return (
        replace(endpoint, login=name) if cert and is_login_context(config_dir, name) else endpoint
    )


def _pin_ca_by_token(endpoint: Endpoint) -> Endpoint:
    """If there is no CA file, get the CA whose fingerprint is in SKEP_TOKEN from the manager."""
    tls, token = endpoint.tls, read_token_variable()
    if not (token and tls and tls.should_verify and tls.ca) or _find_file(tls.ca):
        return endpoint
    from skep.api.access.credentials import get_token_fingerprint  # noqa: PLC0415 - slow to import
    from skep.client.connection.pinning import fetch_pinned_ca  # noqa: PLC0415 - slow to import

    if not (fingerprint := get_token_fingerprint(token)):
        return endpoint
    ca = fetch_pinned_ca(endpoint, fingerprint, TOKEN_VARIABLE)
    return replace(endpoint, tls=replace(tls, ca=None, ca_pem=ca.pem))


def _choose_tls_files(args: argparse.Namespace) -> TlsFiles | None:
    """Return the TLS settings of the default context. Even --tlsverify=false implies --tls."""
    has_tls = bool(os.environ.get("DOCKER_TLS")) if args.tls is None else args.tls
    should_verify = (
        bool(os.environ.get("DOCKER_TLS_VERIFY")) if args.tlsverify is None else args.tlsverify
    )
    if not (has_tls or should_verify or args.tlsverify is not None):
        return None
    # As in Docker, --config does not affect the default certificate directory.
    directory = Path(os.environ.get("DOCKER_CERT_PATH") or get_default_config_dir())
    return TlsFiles(
        should_verify,
        ca=Path(args.tlscacert or directory / "ca.pem"),
        certificate=Path(args.tlscert) if args.tlscert else _find_file(directory / "cert.pem"),
        key=Path(args.tlskey) if args.tlskey else _find_file(directory / "key.pem"),
    )


def _find_file(path: Path) -> Path | None:
    """Return the path unless the file is missing; other errors surface when the file is read."""
    try:
        path.stat()
    except OSError as error:
        return None if isinstance(error, FileNotFoundError) else path
    return path
