"""`skep login` and `skep logout`: store a client certificate in a Docker context, or revoke it.

A *worker context* is an additional Docker context that uses the same login to reach another node.
"""

from __future__ import annotations

import argparse
import os
import re
import sys
import time
from pathlib import Path

from msgspec.structs import replace

from skep.api.errors import Conflict, InvalidArgument, NotFound, SkepError, Unauthenticated
from skep.api.types.logins import (
    AccessChangeResponse,
    CertificateRequest,
    LoginResponse,
    TokenLoginRequest,
)
from skep.api.types.providers import LoginProvider
from skep.client.command import Command, UsageError
from skep.client.connection.api_client import ApiClient, ErrorResponse
from skep.client.connection.resolve import choose_context, read_context_endpoint
from skep.client.connection.token import TOKEN_VARIABLE, check_token, read_token_variable
from skep.client.connection.transport import UnverifiedServer
from skep.client.core.endpoint import Endpoint, TlsFiles, parse_endpoint
from skep.client.docker_config import DEFAULT_CONTEXT, get_config_dir
from skep.client.login.contexts import LoginContext, LoginRecord
from skep.client.login.keys import create_key_and_request
from skep.client.output.terminal import print_lines, print_warnings
from skep.client.times import format_unix_time, parse_lifetime_s

_TLS_PORT = 2376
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
        metavar="ADDRESS",
        help="also write a context for this node's TLS port, for docker run, compose and builds",
    )
    parser.add_argument("--use", action="store_true", help="make the context the current one")
    parser.add_argument(
        "--force", action="store_true", help="replace another context with the same name"
    )


def _log_in(args: argparse.Namespace) -> None:
    context, endpoint, previous = _choose_target(args)
    workers = _plan_worker_contexts(args, context, is_renewal=bool(previous.Host))
    if _only_adds_workers(args, previous):
        _write_worker_contexts(args, context, workers)
        if args.use:
            context.make_current()
        return
    ca_file = _choose_ca_file(args, context if previous.Host else None)
    ca = _read_ca(ca_file)
    context.check_writable()
    # The old certificate is not presented, since it may have expired.
    api = ApiClient(replace(endpoint, tls=TlsFiles(should_verify=True, ca=ca_file)))
    key, csr = create_key_and_request()
    request = CertificateRequest(CSR=csr, TTL=args.ttl)
    _check_connection(api)
    response, provider = _request_certificate(api, args, request, previous)
    login = LoginRecord(str(endpoint), response.User, response.Expires, provider)
    if not previous.Host:  # any worker contexts belong to the login that is being replaced
        _remove_worker_contexts(args, context)
    context.write(login, key, response.Certificate, ca)
    if args.use:
        context.make_current()
    print_warnings(response.Warnings)
    print_lines(_describe_login(args, context, login))
    _write_worker_contexts(args, context, workers)


def _only_adds_workers(args: argparse.Namespace, previous: LoginRecord) -> bool:
    """Return whether the command only adds --worker contexts to a login that is still valid."""
    has_auth_flags = args.token_stdin or args.flow or args.id_token_file or args.provider
    has_login_flags = has_auth_flags or args.address or args.host or args.ttl or args.tlscacert
    return bool(args.worker) and not has_login_flags and previous.Expires > time.time()


def _plan_worker_contexts(
    args: argparse.Namespace, login: LoginContext, *, is_renewal: bool
) -> dict[str, str]:
    """Map each worker context's name to its address. Errors: Conflict."""
    existing = login.list_workers()
    workers = dict(existing) if is_renewal else {}
    for endpoint in map(_parse_address, args.worker):
        name = f"{login.name}-{_derive_context_name(endpoint)}"
        is_name_taken = LoginContext(get_config_dir(args), name).exists() and name not in existing
        if is_name_taken and not args.force:
            raise Conflict(f'the context "{name}" exists: replace it with --force')
        workers[name] = str(endpoint)
    return workers


def _write_worker_contexts(
    args: argparse.Namespace, login: LoginContext, workers: dict[str, str]
) -> None:
    config_dir = get_config_dir(args)
    new_hosts = {str(_parse_address(address)) for address in args.worker}
    for name, host in workers.items():
        LoginContext(config_dir, name).write_worker(login, host)
        print_lines([f"For containers and builds on {host}: docker --context {name}"])
        if host in new_hosts:
            try:
                ApiClient(read_context_endpoint(config_dir, name)).call("GET", "/version")
            except SkepError as error:
                print_warnings([f'the context "{name}" does not work now: {error.message}'])


def _remove_worker_contexts(args: argparse.Namespace, login: LoginContext) -> None:
    for name in login.list_workers():
        LoginContext(get_config_dir(args), name).remove()


def _derive_context_name(endpoint: Endpoint) -> str:
    return re.sub(r"[^a-zA-Z0-9.-]+", "-", endpoint.host).strip("-")


def _check_connection(api: ApiClient) -> None:
    """Check the connection before prompting the user, and explain likely TLS errors."""
    try:
        api.call("GET", "/_ping")
    except UnverifiedServer as error:
        advice = "Use a name that the certificate lists, and give its CA with --tlscacert."
        raise SkepError(f"{error.message}\n{advice}") from error
    except Unauthenticated as error:
        raise SkepError(
            f"{api.endpoint} accepts no logins: its cluster has no access policy, or its version "
            "of Skep is too old"
        ) from error


def _request_certificate(
    api: ApiClient, args: argparse.Namespace, request: CertificateRequest, previous: LoginRecord
) -> tuple[LoginResponse, str]:
    """Authenticate the user; return the login response, and the provider if one was used."""
    providers = _find_providers(api, args, previous)
    if providers is None:
        body = TokenLoginRequest(CSR=request.CSR, TTL=request.TTL, Token=_read_token(args))
        return api.post("/cluster/access/login", LoginResponse, body=body), ""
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
        return context, _parse_address(previous.Host), previous
    endpoint = _parse_address(address)
    name = args.context or _derive_context_name(endpoint)
    context = LoginContext(get_config_dir(args), name)
    login = context.read_login()
    if login is not None and login.Host == str(endpoint):
        return context, endpoint, login
    if context.exists() and not args.force:
        raise Conflict(
            f'the context "{name}" exists, and is no login at {endpoint}: choose another name '
            "with --context, or replace it with --force"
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


def _parse_address(address: str) -> Endpoint:
    endpoint = parse_endpoint(address.removeprefix("https://").rstrip("/"), default_port=_TLS_PORT)
    if endpoint.scheme != "tcp":
        raise UsageError("a login needs a TLS port: over a socket or ssh, you are your Unix user")
    return endpoint


def _choose_ca_file(args: argparse.Namespace, existing_context: LoginContext | None) -> Path | None:
    """Return the CA bundle that verifies the manager, or None to use the system CAs."""
    if args.tlscacert:
        return Path(args.tlscacert)
    directory = existing_context.tls_dir if existing_context else os.environ.get("DOCKER_CERT_PATH")
    return Path(directory, "ca.pem") if directory and Path(directory, "ca.pem").exists() else None


def _read_ca(file: Path | None) -> bytes | None:
    try:
        return None if file is None else file.read_bytes()
    except OSError as error:
        raise InvalidArgument(f"cannot read {file}: {error.strerror}") from error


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
    "The context is named after the manager's host, unless --context gives a name. --tlscacert "
    "FILE names the CA that verifies the manager, instead of the system's CAs. Without an address, "
    "the command renews the login of the current context.\n\n"
    "Services and stacks need a manager; containers and builds run on the node that docker is "
    "connected to. --worker writes a context CONTEXT-HOST for such a node, which renewals and "
    "`skep logout` include. Without an address it adds the context to the current login.",
    examples=(
        "skep login node1 --tlscacert ca.pem --context prod --use",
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
