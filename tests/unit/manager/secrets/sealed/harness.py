"""Seal values and deploy them on the simulated cluster.

Each scope has a deployer of its own name. A file is a dictionary of lines, by variable.
"""

from __future__ import annotations

from msgspec.structs import replace

from manager.access.core.identities import store_policy
from manager.access.store import restrict_env
from manager.secrets.sealed.operations import reseal_values, seal_values
from manager.stacks.deploy import deploy_stack
from manager.state.queries.scopes import get_access_policy
from skep.api.access.principal import SYSTEM
from skep.api.access.table import find_operation
from skep.api.env_files import parse_env_secret
from skep.api.ids import new_object_id
from skep.api.types.auth.access import AccessPolicy, AccessScope, Grant
from skep.api.types.deploys.sealed_secrets import (
    ResealRequest,
    SealedLine,
    SealedSecret,
    SealRequest,
)
from skep.api.types.deploys.stacks import NAMESPACE_LABEL, StackDeployRequest, StackSpec
from skep.api.types.secrets import SecretSpec
from tests.fakes.access import build_rights
from tests.unit.manager.stacks.harness import service


def to_file(lines, name="shop_key", key="key"):
    numbered = enumerate(lines.items(), 1)
    rows = [SealedLine(Variable=variable, Value=v, Number=n) for n, (variable, v) in numbered]
    return SealedSecret(Name=name, Key=key, File="key.sealed", Lines=rows)


def get_key_data(shop):
    return shop.view.secrets.find(name="shop_key").spec.Data


def get_key_variables(shop):
    return parse_env_secret(get_key_data(shop))


def set_scopes(shop, /, **stacks):
    """Set a policy with these scopes; without any, remove the policy."""
    policy = AccessPolicy(
        Scopes=[AccessScope(Name=name, Stacks=stacks[name].split()) for name in stacks],
        Grants=[Grant(User=name, Role="deployer", Scope=name) for name in stacks],
    )
    stored = policy if stacks else None
    shop.call(shop.env.store.update(lambda tx: store_policy(tx, stored, new_object_id)))


def env_of(shop, user):
    if not user:
        return shop.env
    rights = build_rights(get_access_policy(shop.view), user)
    return restrict_env(shop.env, rights, find_operation("POST", "/stacks/shop/seal")[0])


def seal(shop, data=b"value", *, stack="shop", key="key", name="", user="", **variables):
    values = {variable: text.encode() for variable, text in variables.items()} or {"": data}
    request = SealRequest(Name=name or f"{stack}_{key}", Key=key, Values=values)
    return shop.call(seal_values(env_of(shop, user), stack, request)).Values


def reseal(shop, lines, *, stack="shop", user="", **options):
    request = ResealRequest(Secret=to_file(lines, f"{stack}_key"), **options)
    return lines | shop.call(reseal_values(env_of(shop, user), stack, request)).Values


def deploy_sealed(shop, lines, image="v1", *, stack="shop", key="key", name="", user="", **options):
    """Deploy a service with a sealed secret, and wait for the end."""
    name = name or f"{stack}_{key}"
    web = service("web", image, secrets=(name,))
    web = replace(web, Name=f"{stack}_web", Labels={NAMESPACE_LABEL: stack})
    spec = StackSpec(Name=stack, Services=[web], Secrets=[SecretSpec(Name=name)])
    request = StackDeployRequest(Spec=spec, SealedSecrets=[to_file(lines, name, key)], **options)
    response = shop.call(deploy_stack(env_of(shop, user), request, SYSTEM))
    if stack == "shop":
        shop.settle()
    return response
