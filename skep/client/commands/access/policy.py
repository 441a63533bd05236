"""`skep access`, `skep grant` and `skep scope`: set and show the access policy and its parts."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterator
from functools import partial

from skep.api.errors import InvalidArgument
from skep.api.types.auth.access import (
    AccessChange,
    AccessPolicy,
    Entitlement,
    Grant,
    Quota,
    ScopeStatus,
)
from skep.client.command import Command
from skep.client.connection.api_client import connect
from skep.client.output.formats import add_format_flags, print_listing, print_object
from skep.client.output.tables import format_table
from skep.client.output.terminal import ask, can_ask, print_lines, print_warnings

_PATH = "/cluster/access"
GRANT_HEADINGS = ("USER", "GROUP", "ROLE", "SCOPE", "ENTITLEMENTS")

_SCOPE_HEADINGS = ("NAME", "STACKS", "TASKS", "CPUS", "MEMORY", "NODES", "PORTS", "HOSTS")


def format_grant(grant: Grant) -> tuple[str, ...]:
    """Return a grant's table row, in the order of `GRANT_HEADINGS`."""
    entitlements = ",".join(grant.Entitlements) or "-"
    return grant.User or "-", grant.Group or "-", grant.Role, grant.Scope, entitlements


def _print_change(change: AccessChange) -> None:
    print_lines(change.Changes or ["the access policy is unchanged"])
    print_warnings(change.Warnings)


def add_force_flag(parser: argparse.ArgumentParser) -> None:
    """Add the flag that lets administrators lock themselves out."""
    parser.add_argument(
        "--force", action="store_true", help="proceed even if you lose administrator access"
    )


def _add_apply_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", metavar="FILE", help="the policy in YAML or JSON; - for stdin")
    parser.add_argument("--dry-run", action="store_true", help="only show changes and warnings")
    parser.add_argument(
        "-y",
        "--yes",
        action="store_true",
        help="do not ask before a scope gets volumes or snapshots",
    )
    add_force_flag(parser)


def _apply(args: argparse.Namespace) -> None:
    from skep.client.policy_file import read_policy_file  # noqa: PLC0415 - slow to import

    policy = read_policy_file(args.file, AccessPolicy)
    query = {"dry-run": int(args.dry_run), "force": int(args.force)}
    api = connect(args)
    if can_ask() and not (args.yes or args.dry_run):
        plan = api.post(_PATH, AccessChange, body=policy, query=query | {"dry-run": 1})
        if plan.Handovers:
            print_lines(dict.fromkeys([*plan.Handovers, *plan.Warnings]), sys.stderr)
            if not ask("Apply this policy?"):
                raise InvalidArgument("the access policy is unchanged")
    _print_change(api.post(_PATH, AccessChange, body=policy, query=query))


def _show(args: argparse.Namespace) -> None:
    policy = connect(args).get(_PATH, AccessPolicy)
    print_object(args, policy, _format_policy(policy))


def _format_policy(policy: AccessPolicy) -> Iterator[str]:
    rules = [
        (role.Name, ",".join(rule.Verbs), ",".join(rule.Kinds))
        for role in policy.Roles
        for rule in role.Rules
    ]
    tables = (
        (("SCOPE", "STACKS"), [(scope.Name, ",".join(scope.stacks)) for scope in policy.Scopes]),
        (("ROLE", "VERBS", "KINDS"), rules),
        (("PROVIDER", "ISSUER"), [(p.Name, p.Issuer) for p in policy.Providers]),
    )
    for headings, rows in tables:
        if rows:
            yield from (*format_table([headings, *rows]), "")
    yield from format_table([GRANT_HEADINGS, *map(format_grant, policy.Grants)])


def _remove(args: argparse.Namespace) -> None:
    _print_change(connect(args).delete(_PATH, AccessChange, query={"force": int(args.force)}))


def _add_grant_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "role", metavar="ROLE", help="viewer, operator, deployer, admin, or your own"
    )
    subject = parser.add_mutually_exclusive_group(required=True)
    subject.add_argument("--user", default="", help="a user, such as alice or corp:alice")
    subject.add_argument("--group", default="", help="a group, such as ops or unix:docker")
    parser.add_argument("--scope", required=True, help="a scope, or '*' for the whole cluster")


def _add_new_grant_arguments(parser: argparse.ArgumentParser) -> None:
    _add_grant_arguments(parser)
    add_entitlement_flag(parser, f"also give an entitlement (repeatable): {', '.join(Entitlement)}")


def add_entitlement_flag(parser: argparse.ArgumentParser, help_text: str) -> None:
    """Add the repeatable --entitlement flag."""
    parser.add_argument(
        "--entitlement",
        action="append",
        default=[],
        choices=[entitlement.value for entitlement in Entitlement],
        metavar="NAME",
        help=help_text,
    )


def _add_grant(args: argparse.Namespace) -> None:
    grant = _parse_grant(args, list(map(Entitlement, dict.fromkeys(args.entitlement))))
    _print_change(connect(args).post(f"{_PATH}/grants/create", AccessChange, body=grant))


def _add_removal_arguments(parser: argparse.ArgumentParser) -> None:
    _add_grant_arguments(parser)
    add_force_flag(parser)


def _remove_grant(args: argparse.Namespace) -> None:
    grant, query = _parse_grant(args, []), {"force": int(args.force)}
    _print_change(
        connect(args).post(f"{_PATH}/grants/remove", AccessChange, body=grant, query=query)
    )


def _parse_grant(args: argparse.Namespace, entitlements: list[Entitlement]) -> Grant:
    return Grant(
        User=args.user,
        Group=args.group,
        Role=args.role,
        Scope=args.scope,
        Entitlements=entitlements,
    )


def _list_grants(args: argparse.Namespace) -> None:
    grants = connect(args).get(f"{_PATH}/grants", list[Grant])
    print_listing(args, grants, GRANT_HEADINGS, format_grant, key=lambda g: g.User or g.Group)


def _list_scopes(args: argparse.Namespace) -> None:
    scopes = connect(args).get("/cluster/access/scopes", list[ScopeStatus])
    print_listing(args, scopes, _SCOPE_HEADINGS, _format_scope)


def _format_scope(status: ScopeStatus) -> tuple[str, ...]:
    scope, quota = status.Scope, status.Scope.Quota or Quota()
    count = "" if quota.Stacks is None else f" ({status.Stacks}/{quota.Stacks})"
    return (
        scope.Name,
        ",".join(scope.stacks) + count,
        _format_usage(str(status.Tasks), quota.Tasks),
        _format_usage(f"{status.NanoCPUs / 1e9:g}", quota.CPUs and f"{quota.CPUs:g}"),
        _format_usage(_format_memory(status.MemoryBytes), quota.Memory),
        ",".join(["all" if scope.Managers else "workers", *scope.Nodes]),
        ",".join(scope.Ports) or "-",
        ",".join(scope.Hosts) or "-",
    )


def _format_memory(size_bytes: int) -> str:
    """Format a size in the notation of a policy's quota, as in `512m` or `1.5g`."""
    for unit, unit_bytes in (("g", 1 << 30), ("m", 1 << 20), ("k", 1 << 10)):
        if size_bytes >= unit_bytes:
            return f"{round(size_bytes / unit_bytes, 2):g}{unit}"
    return str(size_bytes)


def _format_usage(used: str, limit: object) -> str:
    return used if limit is None else f"{used}/{limit}"


APPLY = Command(
    description="Replace the swarm's access policy: its scopes, roles, grants and providers. The "
    "first policy turns access control on. Prints what changes, including grants that were added "
    "with `skep grant add` and are not in the file. It warns of the volumes and snapshots that "
    "a scope gets, and at a terminal asks first.",
    examples=("skep access apply --dry-run access.yaml", "skep access apply access.yaml"),
    add_arguments=_add_apply_arguments,
    run=_apply,
)
SHOW = Command(
    description="Show the access policy. `--format json` prints the whole policy, in the form that "
    "`skep access apply` reads.",
    examples=("skep access show", "skep access show --format json > access.json"),
    add_arguments=add_format_flags,
    run=_show,
)
RM = Command(
    description="Remove the access policy. Everybody who can use a node's socket, or has a "
    "certificate of `tlscacert`, is then an administrator again. Logins and tokens stop working.",
    examples=("skep access rm",),
    add_arguments=add_force_flag,
    run=_remove,
)
GRANT_ADD = Command(
    description="Give a user or a group a role in a scope. An admin of a scope can pass on only "
    "rights and entitlements that they have there.",
    examples=(
        "skep grant add deployer --user alice --scope shop",
        "skep grant add viewer --group corp:support --scope '*'",
    ),
    add_arguments=_add_new_grant_arguments,
    run=_add_grant,
)
GRANT_LS = Command(
    description="List the grants in the scopes that you manage. `skep auth whoami` shows your own.",
    examples=("skep grant ls",),
    add_arguments=partial(add_format_flags, quiet_help="print only the users and groups"),
    run=_list_grants,
)
GRANT_RM = Command(
    description="Remove a grant, and close the open streams that depend on it.",
    examples=("skep grant rm deployer --user alice --scope shop",),
    add_arguments=_add_removal_arguments,
    run=_remove_grant,
)
SCOPE_LS = Command(
    description="List your scopes with their limits. Tasks, CPUs and memory show the usage, and "
    "the quota if there is one. `--format json` prints all limits.",
    examples=("skep scope ls", "skep scope ls --format json"),
    add_arguments=partial(add_format_flags, quiet_help="print only the scopes' names"),
    run=_list_scopes,
)
