"""Admit a deploy's request, and complete it with the values of its secrets."""

from __future__ import annotations

import asyncio
from contextlib import suppress

from msgspec.structs import replace

from manager.access.admission.core.references import check_new_secrets_and_configs
from manager.rollouts.env import RolloutsEnv
from manager.routing.env import ClusterEnv
from manager.secrets.complete_spec import complete_spec, move_options_to_labels
from manager.secrets.sealed.core.files import open_secret
from manager.secrets.sources import find_source
from manager.stacks.core.admission import check_deadline, check_stack_spec
from manager.stacks.core.changeset import describe_rejection
from manager.stacks.core.history import check_notes, check_source
from manager.stacks.core.refusals import StackRefused
from manager.stacks.write.data_copies import admit_data_source
from manager.state.core.query import View
from manager.state.objects.owners import get_owner
from manager.state.queries.secret_versions import list_versions
from manager.trust.core.checks import get_policy
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.cluster_errors import InvalidSpec
from skep.api.errors import InvalidArgument, PermissionDenied, SkepError, Unavailable
from skep.api.types.deploys.stacks import NAMESPACE_LABEL, StackDeployRequest, StackSpec
from skep.api.types.secrets import SecretSpec


async def admit_request(env: RolloutsEnv, request: StackDeployRequest) -> StackDeployRequest:
    """Validate and authorize a request, and open its sealed secrets.

    Errors:  InvalidArgument, StackRefused, PermissionDenied.
    """
    check_stack_spec(request.Spec)
    check_notes(request.Message, request.Commit, request.CheckoutCommit)
    check_source(request.PromotedFrom)
    check_deadline(request.Deadline)
    request, errors = await _open_sealed_secrets(env, request)
    if errors:
        raise StackRefused(request.Spec.Name, errors)
    request = admit_data_source(env.store.view(), env.rights, request)
    if env.rights is not UNRESTRICTED:
        _authorize_secret_access(env.store.view(), env.rights, request.Spec)
    return request


def build_offline_request(
    env: RolloutsEnv, request: StackDeployRequest
) -> StackDeployRequest | None:
    """Return a request whose dry run authorizes a user before Vault or a registry is asked.

    Returns None if the user is unrestricted, or if the request reaches neither.
    """
    if env.rights is UNRESTRICTED:
        return None
    stack = request.Spec
    sources = filter(None, map(find_source, stack.Secrets))
    if get_policy(env.store.view()) is None and not any(source.is_synced for source in sources):
        return None
    secrets = [*map(_complete_for_dry_run, stack.Secrets)]
    return replace(request, Spec=replace(stack, Secrets=secrets))


async def fetch_secrets(env: RolloutsEnv, request: StackDeployRequest) -> StackDeployRequest:
    """Return the request with the values that its secrets' sources have. Errors: StackRefused."""
    stack = request.Spec
    if not any(secret.Driver for secret in stack.Secrets):
        return request
    view = await env.store.read_current()
    secrets, errors = [], []
    for secret in stack.Secrets:
        spec = replace(secret, Labels={**secret.Labels, NAMESPACE_LABEL: stack.Name})
        try:
            secrets.append(await complete_spec(env, spec, view.secrets.find(name=spec.Name)))
        except (Unavailable, PermissionDenied):
            raise
        except SkepError as error:
            errors.append(describe_rejection("secret", spec.Name, error))
    if errors:
        raise StackRefused(stack.Name, errors)
    return replace(request, Spec=replace(stack, Secrets=secrets))


async def _open_sealed_secrets(
    env: ClusterEnv, request: StackDeployRequest
) -> tuple[StackDeployRequest, list[str]]:
    """Return the request with its secrets' data, and an error for each file that does not open.

    Errors:  InvalidArgument, PermissionDenied.
    """
    if not request.SealedSecrets:
        return request, []
    stack = request.Spec.Name
    if env.rights is not UNRESTRICTED:
        env.rights.require("update", "secret", stack)
    specs = {spec.Name: spec for spec in request.Spec.Secrets}
    if len(specs.keys() & {s.Name for s in request.SealedSecrets}) < len(request.SealedSecrets):
        raise InvalidArgument("each of SealedSecrets must name a different secret of Spec.Secrets")
    view, errors = await env.store.read_current(), []
    for sealed in request.SealedSecrets:
        name = sealed.Name
        try:
            specs[name] = await asyncio.to_thread(open_secret, view, stack, specs[name], sealed)
        except InvalidArgument as error:
            errors.append(describe_rejection("secret", name, error))
    spec = replace(request.Spec, Secrets=[*specs.values()])
    return replace(request, Spec=spec, SealedSecrets=[]), errors


def _authorize_secret_access(view: View, rights: Rights, stack: StackSpec) -> None:
    """Deny access to other scopes' secrets and configs: a plan would confirm guessed values.

    Errors:  PermissionDenied.
    """
    for name in (secret.Name for secret in stack.Secrets):
        for secret in (*view.secrets.by(name=name), *list_versions(view.secrets, name)):
            rights.require("update", "secret", get_owner(secret), name)
    for name in (config.Name for config in stack.Configs):
        for config in (*view.configs.by(name=name), *list_versions(view.configs, name)):
            rights.require("update", "config", get_owner(config), name)
    for spec in stack.Services:
        labels = {**spec.Labels, NAMESPACE_LABEL: stack.Name}
        check_new_secrets_and_configs(view, rights, replace(spec, Labels=labels))


def _complete_for_dry_run(spec: SecretSpec) -> SecretSpec:
    """Return the result of `complete_spec`, but with a placeholder for a source's value."""
    with suppress(InvalidSpec):  # the deploy reports it with the stack's other errors
        spec = move_options_to_labels(spec)
    source = find_source(spec)
    return spec if source is None or source.fetch is None else replace(spec, Data=b"-")
