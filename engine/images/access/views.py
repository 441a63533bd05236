"""Restrict an `ImagesEnv` to the access scopes (groups of stacks) of a user, container or task."""

from __future__ import annotations

from dataclasses import replace

from engine.images.access.limits import ImageAccess
from engine.images.access.store import ScopedImageStore
from engine.images.env import ContainerImageRef, ImagesEnv
from skep.api.access.image_namespaces import CLUSTER_NAMESPACE, get_namespace
from skep.api.access.operation import Action, Resource
from skep.api.access.rights import Rights
from skep.api.access.scopes import ScopeIndex
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.errors import NoSuchImage, PermissionDenied
from skep.api.types.auth.access import Entitlement


def list_scopes(rights: Rights, verb: Action, kind: Resource) -> frozenset[str] | Unrestricted:
    """Return the names of the scopes in which a user has permission for `verb` on `kind`."""
    if rights.allows(verb, kind, ""):
        return UNRESTRICTED
    return frozenset(
        name for name, permissions in rights.by_scope.items() if (verb, kind) in permissions.rights
    )


def get_default_namespace(scope_names: frozenset[str] | Unrestricted) -> str:
    """Return the default image namespace, which users with the same set of scopes share."""
    return CLUSTER_NAMESPACE if scope_names is UNRESTRICTED else get_namespace(scope_names)


def restrict_images(
    env: ImagesEnv, rights: Rights, verb: Action, kind: Resource = "image"
) -> ImagesEnv:
    """Return an environment limited to the scopes that grant the user `verb` on `kind`."""
    return restrict_to_scopes(
        env, rights, list_scopes(rights, verb, kind), include_shared=verb != "delete"
    )


def restrict_to_scopes(
    env: ImagesEnv,
    rights: Rights,
    scope_names: frozenset[str] | Unrestricted,
    *,
    include_shared: bool = True,
) -> ImagesEnv:
    """Return an environment that limits a user's operation to the given scopes."""
    # The default namespace must be the same for every verb. Otherwise, users could not list the
    # images that they have pulled.
    create_scopes = list_scopes(rights, "create", "image")
    covers_create_scopes = scope_names is UNRESTRICTED or (
        create_scopes is not UNRESTRICTED and create_scopes <= scope_names
    )
    default_namespace = get_default_namespace(
        create_scopes if covers_create_scopes and create_scopes != frozenset() else scope_names
    )
    access = ImageAccess(
        rights=rights,
        scopes=rights.scopes,
        scope_names=scope_names,
        default_namespace=default_namespace,
    )
    if scope_names is UNRESTRICTED and rights.is_entitled(Entitlement.ALL_IMAGES, ""):
        return replace(env, access=access)
    return _restrict_env(env, access, include_shared=include_shared)


def restrict_to_container(env: ImagesEnv, rights: Rights, stack: str) -> ImagesEnv:
    """Return an environment limited to the user's own images and those of the stack's scope."""
    images = restrict_images(env, rights, "create")
    if images.store is env.store:
        return images
    assert images.access is not UNRESTRICTED
    scope = rights.get_scope(stack)
    scope_names = frozenset([scope.Name] if scope else [])
    return _restrict_env(env, replace(images.access, scope_names=scope_names))


def restrict_to_task(env: ImagesEnv, scopes: ScopeIndex, stack: str) -> ImagesEnv:
    """Return the environment for a stack's tasks.

    A stack that belongs to no scope uses the cluster-wide namespace.
    """
    scope = scopes.by_stack.get(stack)
    scope_names = frozenset([scope.Name] if scope else [])
    default_namespace = get_default_namespace(scope_names or UNRESTRICTED)
    return _restrict_env(
        env,
        ImageAccess(
            rights=None, scopes=scopes, scope_names=scope_names, default_namespace=default_namespace
        ),
    )


def restrict_to_namespace(env: ImagesEnv, namespace: str) -> ImagesEnv:
    """Return an environment that stores images in a namespace. It needs no policy."""
    if not namespace:
        return env
    access = ImageAccess(
        rights=None, scopes=ScopeIndex(()), scope_names=frozenset(), default_namespace=namespace
    )
    return _restrict_env(env, access)


def check_removable(env: ImagesEnv, rights: Rights, ref: str) -> None:
    """Reject the removal of a shared image or name. Errors: PermissionDenied, NoSuchImage."""
    try:
        restrict_images(env, rights, "delete").store.resolve(ref)
    except NoSuchImage:
        restrict_to_scopes(env, rights, list_scopes(rights, "delete", "image")).store.resolve(ref)
        raise PermissionDenied(
            f"{rights.user} lacks the entitlement '{Entitlement.ALL_IMAGES}' in the whole cluster, "
            f"which removing the shared image {ref} needs"
        ) from None


def _restrict_env(env: ImagesEnv, access: ImageAccess, *, include_shared: bool = True) -> ImagesEnv:
    def list_image_refs() -> list[ContainerImageRef]:
        return [ref for ref in env.container_image_refs() if access.has_stack(ref.stack)]

    def is_used_by_others(image_id: str) -> bool:
        return any(
            ref.image_id == image_id and not access.has_stack(ref.stack)
            for ref in env.container_image_refs()
        )

    store = ScopedImageStore(env.store, access, is_used_by_others, include_shared=include_shared)
    return replace(env, store=store, access=access, container_image_refs=list_image_refs)
