"""Validate an access policy before it is stored."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Final

import msgspec

from manager.access.admission.core.limits import check_scope_limits
from manager.access.core.patterns import validate_patterns
from manager.access.logins.core.users import validate_name
from manager.access.oidc.core.providers import validate_provider
from skep.api.access.fields.mounts import check_host_paths
from skep.api.access.identity import ANONYMOUS_USER, CERTIFICATE_PREFIX, UNIX_PREFIX
from skep.api.access.repositories import check_pattern
from skep.api.access.review import check_choice, list_verbs
from skep.api.access.roles import ALL, BUILT_IN_ROLES, KINDS, VERBS
from skep.api.errors import InvalidArgument
from skep.api.stack_patterns import MAX_STACK_NAME_LENGTH, is_stack_pattern
from skep.api.types.auth.access import AccessPolicy, AccessRole, AccessScope, Grant, RoleRule

MAX_POLICY_BYTES: Final = 1 << 20
_MAX_SUBJECT_LENGTH: Final = 512
_NAME: Final = re.compile(rf"[A-Za-z0-9][A-Za-z0-9_.-]{{0,{MAX_STACK_NAME_LENGTH - 1}}}")
_BUILT_IN_PREFIXES: Final = (UNIX_PREFIX, CERTIFICATE_PREFIX)


def validate_policy(policy: AccessPolicy) -> None:
    """Check a whole policy. Errors: InvalidArgument, which names the faulty entry."""
    check_size(policy)
    _check_names("scope", (scope.Name for scope in policy.Scopes))
    entries = (entry for scope in policy.Scopes for entry in scope.stacks)
    _check_names("stack", (entry for entry in entries if not is_stack_pattern(entry)))
    validate_patterns(policy.Scopes)
    _check_names("role", (role.Name for role in (*BUILT_IN_ROLES, *policy.Roles)))
    _check_names("provider", (provider.Name for provider in policy.Providers))
    for scope in policy.Scopes:
        with _prefix_errors(f"scope {scope.Name}"):
            _check_scope(scope)
    check_host_paths(policy.Scopes)
    for role in policy.Roles:
        with _prefix_errors(f"role {role.Name}"):
            _check_role(role)
    for provider in policy.Providers:
        validate_provider(provider)
    validate_grants(policy, policy.Grants)


def check_size(policy: AccessPolicy) -> None:
    """Reject a policy that is too large for one entry of the Raft log. Errors: InvalidArgument."""
    if len(msgspec.json.encode(policy)) > MAX_POLICY_BYTES:
        raise InvalidArgument("the policy is larger than 1 MiB in JSON: grant roles to groups")


def validate_grants(policy: AccessPolicy, grants: Iterable[Grant]) -> None:
    """Check that grants name the policy's roles, scopes and providers. Errors: InvalidArgument."""
    roles = dict.fromkeys(role.Name for role in (*BUILT_IN_ROLES, *policy.Roles))
    scopes = {ALL, *(scope.Name for scope in policy.Scopes)}
    prefixes = [*_BUILT_IN_PREFIXES, *(f"{provider.Name}:" for provider in policy.Providers)]
    for grant in grants:
        if bool(grant.User) == bool(grant.Group):
            raise InvalidArgument(f"a grant of {grant.Role[:64]!r} needs either a user or a group")
        subject = grant.User or grant.Group
        with _prefix_errors(f"grant to {subject[:64]!r}"):
            _check_subject(subject, prefixes)
            if ":" not in subject:
                validate_name("user" if grant.User else "group", subject)
            if grant.Group == ANONYMOUS_USER:
                raise InvalidArgument(f"{ANONYMOUS_USER} is a user, not a group")
            if grant.Role not in roles:
                check_choice("role", grant.Role, roles)
            if grant.Scope not in scopes:
                raise InvalidArgument(
                    f"the policy has no scope {grant.Scope[:64]!r}; '*' is the whole cluster"
                )


@contextmanager
def _prefix_errors(entry: str) -> Iterator[None]:
    try:
        yield
    except InvalidArgument as error:
        if error.message.startswith(entry):
            raise
        raise InvalidArgument(f"{entry}: {error.message}") from error


def _check_names(noun: str, names: Iterable[str]) -> None:
    """Reject invalid or duplicate names. Case is ignored, as it is for a stack's objects."""
    seen: set[str] = set()
    for name in names:
        if not _NAME.fullmatch(name):
            raise InvalidArgument(
                f"invalid {noun} name {name[:80]!r}: use up to {MAX_STACK_NAME_LENGTH} letters, "
                "digits, dots, hyphens and underscores"
            )
        if name.lower() in seen:
            is_built_in = noun == "role" and any(r.Name == name.lower() for r in BUILT_IN_ROLES)
            problem = "is built in: choose another name" if is_built_in else "appears twice"
            raise InvalidArgument(f"the {noun} {name} {problem}")
        seen.add(name.lower())


def _check_scope(scope: AccessScope) -> None:
    check_scope_limits(scope)
    for pattern in scope.Images:
        check_pattern(pattern)
    for name in (*scope.Networks, *scope.Secrets, *scope.Configs, *scope.Volumes):
        if not name or ALL in name or not name.isprintable():
            raise InvalidArgument(f"{name[:80]!r} is not the exact name of an object")


def _check_role(role: AccessRole) -> None:
    if not role.Rules or not all(rule.Verbs and rule.Kinds for rule in role.Rules):
        raise InvalidArgument("it needs rules, each with verbs and kinds")
    for rule in role.Rules:
        _check_rule(rule)


def _check_rule(rule: RoleRule) -> None:
    for kind in rule.Kinds:
        check_choice("kind", kind, (*KINDS, ALL))
    for verb in dict.fromkeys(rule.Verbs):
        check_choice("verb", verb, (*VERBS, ALL))
        kinds = [kind for kind in KINDS if verb in list_verbs(kind)]
        if verb != ALL and {ALL, *kinds}.isdisjoint(rule.Kinds):
            raise InvalidArgument(
                f"{verb} applies to none of its rule's kinds, only to {', '.join(kinds)}"
            )


def _check_subject(subject: str, prefixes: list[str]) -> None:
    prefix, colon, name = subject.partition(":")
    if len(subject) > _MAX_SUBJECT_LENGTH or not subject.isprintable() or (colon and not name):
        raise InvalidArgument(f"a name has 1 to {_MAX_SUBJECT_LENGTH} printable characters")
    if ALL in (subject, name):
        raise InvalidArgument("a name is not a pattern: grant the role to a group")
    if colon and prefix + colon not in prefixes:
        check_choice("prefix", prefix + colon, prefixes)
