"""Connect to the Docker context that an environment declares."""

from __future__ import annotations

import argparse
import os

from skep.api.errors import NotFound
from skep.client.connection.resolve import choose_context
from skep.client.core.endpoint import parse_endpoint
from skep.client.core.environments import Environment, SelectionError
from skep.client.docker_config import DEFAULT_CONTEXT, get_config_dir, read_context


def apply_declared_context(args: argparse.Namespace, environment: Environment) -> None:
    """Select the environment's context in place of the current one. Errors: SkepError.

    Flags and variables may select other credentials for the same address. If this machine lacks
    the context, a flag can replace it, but no variable, which may be left from other work.
    """
    flag = "--context" if args.context else "--host" if args.host is not None else ""
    variables = (name for name in ("DOCKER_HOST", "DOCKER_CONTEXT") if os.environ.get(name))
    selector, context = flag or next(variables, ""), environment.context
    subject = f"environment {environment.display_name} has the context {context}"
    try:
        declared = _find_address(args, context)
    except NotFound:
        if flag:
            return
        raise SelectionError(
            f"{subject}, which this machine lacks: create it, or name the cluster with --context "
            "or --host"
        ) from None
    if not selector:
        args.context = context
    elif (selected := _find_address(args, choose_context(args))) != declared:
        raise SelectionError(
            f"{subject} at {declared}, but {selector} selects {selected}: "
            + (f"leave out {flag}" if flag else f"unset it, or add --context {context}")
        )


def _find_address(args: argparse.Namespace, context: str) -> str:
    if context == DEFAULT_CONTEXT:
        address = os.environ.get("DOCKER_HOST", "") if args.host is None else args.host
    else:
        address = read_context(get_config_dir(args), context)[0].Host
    return str(parse_endpoint(address))
