"""`skep login` and `skep logout`: store a client certificate in a Docker context, or revoke it.

A *worker context* is an additional Docker context that uses the same login to reach another node.
"""

from __future__ import annotations

import argparse
import os
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from msgspec.structs import replace

from skep.api.errors import Conflict, NotFound, SkepError
from skep.api.types.auth.logins import (
    AccessChangeResponse,
    CertificateRequest,
    LoginResponse,
    TokenLoginRequest,
)
from skep.api.types.auth.providers import LoginProvider
from skep.client.command import Command, UsageError
from skep.client.connection.api_client import ApiClient, ErrorResponse
from skep.client.connection.pinning import parse_fingerprint
from skep.client.connection.resolve import choose_context, read_context_endpoint
from skep.client.connection.token import TOKEN_VARIABLE, check_token, read_token_variable
from skep.client.core.endpoint import Endpoint
from skep.client.docker_config import DEFAULT_CONTEXT, get_config_dir
from skep.client.login.contexts import LoginContext, LoginRecord
from skep.client.login.keys import create_key_and_request
from skep.client.login.move import move_login
from skep.client.login.trust import KnownTrust, approve, connect_to_manager
from skep.client.login.workers import (
    derive_context_name,
    name_workers,
    parse_tls_address,
    write_workers,
)
from skep.client.output.terminal import print_lines, print_warnings
from skep.client.times import format_unix_time, parse_lifetime_s

_MAX_TOKEN_CHARS = 1024


def _add_login_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "address",
        metavar="ADDRESS",
        nargs="?",
        help="a manager's TLS port, as HOST[:PORT] (default: the last login's address)",
    )
    auth_flags = parser.add_mutually_exclusive_group()
    auth_flags.add_argument(
        "--token-stdin", action="store_true", help="read the token from the standard input"
    )
    auth_flags.add_argument(
        "--flow",
        choices=("browser", "device"),
        default="",
        help="browser: log in with a browser on this machine; device: confirm a code on any device",
    )
    auth_flags.add_argument(
        "--id-token-file",
        default="",
        metavar="FILE",
        help="use a provider's ID token; - is the standard input (default: $SKEP_ID_TOKEN)",
    )
    parser.add_argument(
        "--provider", default="", metavar="NAME", help="choose among several providers"
    )
    parser.add_argument(
        "--ttl",
        type=parse_lifetime_s,
        default=0,
        metavar="DURATION",
        help="lifetime of the certificate, at most 24h (default: 12h, or the provider's setting)",
    )
    parser.add_argument(
        "--worker",
        action="append",
        default=[],
        metavar="NODE",
        help="also write a context for this node (name or address), for containers and builds",
    )
    parser.add_argument(
        "--ca-fingerprint",
        metavar="SHA256",
        help="the fingerprint that `skep cluster tls` prints (default: the one in the token)",
    )
    parser.add_argument(
        "--move",
        metavar="ADDRESS",
        help="point a valid login at another manager of its cluster, without a new token",
    )
    parser.add_argument("--use", action="store_true", help="make the context the current one")
    parser.add_argument(
        "--force", action="store_true", help="replace another context with the same name"
    )


def _move(args: argparse.Namespace) -> None:
    if _has_login_flags(args) or args.worker or args.force:
        raise UsageError("--move does not renew the login: combine it only with --context or --use")
    context, login = _find_login(args, "name the login with --context")
    login = move_login(get_config_dir(args), context, login, parse_tls_address(args.move))
    if args.use:
        context.make_current()
    print_lines(_describe_login(args, context, login))


def _log_in(args: argparse.Namespace) -> None:
    if args.move is not None:
        _move(args)
        return
    context, endpoint, previous = _choose_target(args)
    config_dir = get_config_dir(args)
    workers = name_workers(config_dir, context, args.worker, may_replace=args.force)
    if not _only_adds_workers(args, previous):
        _write_login(args, context, endpoint, previous)
    elif args.use:
        context.make_current()
    write_workers(config_dir, context, workers)


def _write_login(
    args: argparse.Namespace, context: LoginContext, endpoint: Endpoint, previous: LoginRecord
) -> None:
    known = _collect_trust(args, context, previous)
    context.check_writable()
    key, csr = create_key_and_request()
    request = CertificateRequest(CSR=csr, TTL=args.ttl)
    # The old certificate is not presented, since it may have expired.
    connection = connect_to_manager(endpoint, known)
    approve_ca = partial(approve, connection, known)
    response, provider = _request_certificate(connection.api, args, request, previous, approve_ca)
    fingerprint = connection.offered.fingerprint if connection.offered else ""
    login = LoginRecord(str(endpoint), response.User, response.Expires, provider, fingerprint)
    if not previous.Host:  # any worker contexts belong to the login that is being replaced
        _remove_worker_contexts(args, context)
    context.write(login, key, response.Certificate, connection.ca)
    if args.use:
        context.make_current()
    print_warnings(response.Warnings)
    print_lines(_describe_login(args, context, login))


def _only_adds_workers(args: argparse.Namespace, previous: LoginRecord) -> bool:
    """Return whether the command only adds --worker contexts to a login that is still valid."""
    return bool(args.worker) and not _has_login_flags(args) and previous.Expires > time.time()


def _has_login_flags(args: argparse.Namespace) -> bool:
    has_auth_flags = args.token_stdin or args.flow or args.id_token_file or args.provider
    has_trust_flags = args.tlscacert or args.ca_fingerprint
    return bool(has_auth_flags or has_trust_flags or args.address or args.host or args.ttl)


def _remove_worker_contexts(args: argparse.Namespace, login: LoginContext) -> None:
    for name in login.list_workers():
        LoginContext(get_config_dir(args), name).remove()


def _request_certificate(
    api: ApiClient,
    args: argparse.Namespace,
    request: CertificateRequest,
    previous: LoginRecord,
    approve_ca: Callable[[str], None],
) -> tuple[LoginResponse, str]:
    """Authenticate the user; return the login response, and the provider if one was used.

    `approve_ca` gets the cluster's token, if there is one, and raises unless the server is trusted.
    """
    providers = _find_providers(api, args, previous)
    if providers is None:
        body = TokenLoginRequest(CSR=request.CSR, TTL=request.TTL, Token=_read_token(args))
        approve_ca(body.Token)
        return api.post("/cluster/access/login", LoginResponse, body=body), ""
    approve_ca("")
    from skep.client.oidc.id_token import IdTokenOptions, prepare_login  # noqa: PLC0415 - slow to import

    options = IdTokenOptions(
        provider=args.provider,
        flow=args.flow,
        token_file=args.id_token_file,
        last_provider=previous.Provider,
    )
    login = prepare_login(providers, options, request)
    return api.post("/cluster/access/login/oidc", LoginResponse, body=login), login.Provider


def _find_providers(
    api: ApiClient, args: argparse.Namespace, previous: LoginRecord
) -> list[LoginProvider] | None:
    """Return the cluster's providers, or None if this login uses a cluster token."""
    is_oidc_requested = bool(args.provider or args.flow or args.id_token_file)
    if args.provider and args.token_stdin:
        raise UsageError("--token-stdin reads a token of the cluster, which needs no --provider")
    previously_used_token = bool(previous.Host) and not previous.Provider
    if not is_oidc_requested and (
        args.token_stdin or previously_used_token or read_token_variable()
    ):
        return None
    from skep.client.oidc.id_token import is_ci_job  # noqa: PLC0415 - slow to import

    providers = api.get("/cluster/access/login/providers", list[LoginProvider])
    has_usable_provider = any(provider.ClientID or is_ci_job() for provider in providers)
    return providers if is_oidc_requested or has_usable_provider else None


def _read_token(args: argparse.Namespace) -> str:
    if args.token_stdin and not sys.stdin.isatty():
        token, source = sys.stdin.readline(_MAX_TOKEN_CHARS).strip(), "the standard input"
    elif not args.token_stdin and (token := read_token_variable()):
        source = TOKEN_VARIABLE
    elif sys.stdin.isatty():
        token, source = _prompt_for_token(), "the input"
    else:
        raise UsageError(
            f"there is no terminal to ask for a token: use --token-stdin or {TOKEN_VARIABLE}"
        )
    check_token(token, source)
    return token


def _prompt_for_token() -> str:
    import getpass  # noqa: PLC0415 - rarely needed

    try:
        return getpass.getpass("Token: ").strip()
    except EOFError:
        return ""


def _choose_target(args: argparse.Namespace) -> tuple[LoginContext, Endpoint, LoginRecord]:
    """Return the context to write, the manager's endpoint, and the previous login.

    The previous login is an empty `LoginRecord` unless this command renews it.
    """
    if args.address and args.host:
        raise UsageError("name the manager once: either as ADDRESS or with --host")
    address = args.address or args.host
    if not address and not args.context and os.environ.get("DOCKER_HOST", "").startswith("tcp://"):
        address = os.environ["DOCKER_HOST"]
    if not address:
        context, previous = _find_login(args, "name a manager: `skep login ADDRESS`")
        return context, replace(parse_tls_address(previous.Host), login=context.name), previous
    endpoint = parse_tls_address(address)
    name = args.context or derive_context_name(endpoint.host)
    context = LoginContext(get_config_dir(args), name)
    login = context.read_login()
    if login is not None and login.Host == str(endpoint):
        return context, endpoint, login
    if context.exists() and not args.force:
        raise Conflict(
            f'the context "{name}" exists, but is not a login to {endpoint}: choose another name '
            "with --context, replace it with --force, or point its login at this address with "
            "--move"
        )
    return context, endpoint, LoginRecord()


def _find_login(args: argparse.Namespace, advice: str) -> tuple[LoginContext, LoginRecord]:
    name = choose_context(args)
    context = None if name == DEFAULT_CONTEXT else LoginContext(get_config_dir(args), name)
    if context is not None and (worker := context.read_worker()):
        context = LoginContext(get_config_dir(args), worker.Login)
    login = None if context is None else context.read_login()
    if context is None or login is None:
        raise NotFound(f'`skep login` did not create the context "{name}": {advice}')
    return context, login


def _collect_trust(
    args: argparse.Namespace, context: LoginContext, previous: LoginRecord
) -> KnownTrust:
    if args.tlscacert:
        if args.ca_fingerprint is not None:
            raise UsageError("name the CA once: either with --tlscacert or with --ca-fingerprint")
        return KnownTrust(ca_file=Path(args.tlscacert), is_explicit=True)
    directory = context.tls_dir if previous.Host else os.environ.get("DOCKER_CERT_PATH")
    ca_file = Path(directory, "ca.pem") if directory else None
    return KnownTrust(
        ca_file=ca_file if ca_file and ca_file.exists() else None,
        is_pinned=bool(previous.Fingerprint),
        fingerprint="" if args.ca_fingerprint is None else parse_fingerprint(args.ca_fingerprint),
    )


def _describe_login(
    args: argparse.Namespace, context: LoginContext, login: LoginRecord
) -> list[str]:
    lines = [f"Logged in to {login.Host} as {login.User} until {format_unix_time(login.Expires)}."]
    without_flags = argparse.Namespace(docker_config=args.docker_config, context=None, host=None)
    if choose_context(without_flags) == context.name:
        return lines
    if os.environ.get("DOCKER_HOST") or os.environ.get("DOCKER_CONTEXT"):
        return [*lines, f"To use it: unset DOCKER_HOST; export DOCKER_CONTEXT={context.name}"]
    return [*lines, f"To use it: docker context use {context.name}"]


def _add_logout_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--force",
        action="store_true",
        help="remove the context even if its certificate cannot be revoked",
    )


def _log_out(args: argparse.Namespace) -> None:
    context, login = _find_login(args, "name the login with --context")
    try:
        if login.Expires > time.time():
            _revoke(read_context_endpoint(get_config_dir(args), context.name))
    except SkepError as error:
        reason = f"the certificate is not revoked: {error.message}"
        if not args.force:
            raise SkepError(
                f"{reason}\nTry again, or remove only the context with --force."
            ) from error
        print_warnings([reason])
    _remove_worker_contexts(args, context)
    context.remove()
    print_lines([f'Logged out of {login.Host}, and removed the context "{context.name}".'])


def _revoke(endpoint: Endpoint) -> None:
    try:
        print_warnings(
            ApiClient(endpoint).post("/cluster/access/logout", AccessChangeResponse).Warnings
        )
    except ErrorResponse as error:
        if error.http_status != 401:  # 401 means that the certificate is already revoked
            raise


LOGIN = Command(
    description="Log in to a cluster, and write a Docker context with a short-lived certificate. "
    "docker, compose, buildx and skep then work with that context. The private key never leaves "
    "this machine.\n\n"
    "If the cluster has an OIDC provider, you log in there, and a CI job uses its ID token. A "
    f"cluster token is read from --token-stdin, the variable {TOKEN_VARIABLE}, or a prompt.\n\n"
    "The context is named after the manager's host, unless --context gives a name. Without an "
    "address, the command renews the login of the current context.\n\n"
    "Before it sends a credential, it verifies the cluster's CA by the fingerprint in the token or "
    "in --ca-fingerprint, or else asks. For a manager with its own certificate, --tlscacert FILE "
    "names the CA, instead of the system's CAs.\n\n"
    "Services and stacks need a manager; containers and builds run on the node that docker is "
    "connected to. --worker writes a context CONTEXT-NODE for such a node, which renewals and "
    "`skep logout` include. Without an address it adds the context to the current login.",
    examples=(
        "skep login node1 --context prod --use",
        "skep login node1:2376 --token-stdin < token.txt",
        "skep login node1 --provider corp --flow device",
        "skep login --worker node3",
        "skep login",
    ),
    add_arguments=_add_login_arguments,
    run=_log_in,
)
LOGOUT = Command(
    description="Revoke the certificate of a login, and remove its Docker context. Tokens that "
    "were created with the certificate are revoked too.",
    examples=("skep logout", "skep logout --context prod"),
    add_arguments=_add_logout_arguments,
    run=_log_out,
)
