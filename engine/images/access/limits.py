"""Image access control: the namespaces, names and registries that a user or task may use.

A scope is a group of stacks in the access policy. Each scope has its own namespace of image names,
which is hidden from other scopes.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from functools import cached_property

from skep.api.access.image_namespaces import get_namespace, is_single_scope
from skep.api.access.repositories import lists_repository
from skep.api.access.rights import MissingEntitlement, Rights
from skep.api.access.scopes import ScopeIndex
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.errors import PermissionDenied
from skep.api.references import DEFAULT_DOMAIN, Reference
from skep.api.types.auth.access import AccessScope, Entitlement
from skep.registry.access import check_registry


@dataclass(frozen=True, kw_only=True)
class ImageAccess:
    """The image access restrictions of one request or task.

    rights:             the user's permissions and entitlements; None for a task, which has no user.
    scopes:             all scopes that the access policy defines.
    scope_names:        the names of the scopes in which the operation is allowed.
    default_namespace:  the namespace for new images, and for names that match no scope.
    """

    rights: Rights | None
    scopes: ScopeIndex
    scope_names: frozenset[str] | Unrestricted
    default_namespace: str

    @property
    def stack(self) -> str:
        """The stack to which events are attributed; "" unless exactly one scope is allowed."""
        scopes = [] if self.scope_names is UNRESTRICTED else self._list_scopes()
        return scopes[0].first_stack if len(scopes) == 1 else ""

    @property
    def own_namespaces(self) -> frozenset[str]:
        """The default namespace and, unless access is cluster-wide, each scope's namespace."""
        scope_namespaces = () if self.scope_names is UNRESTRICTED else self._scope_namespaces
        return frozenset({self.default_namespace, *scope_namespaces})

    def can_see(self, namespace: str) -> bool:
        """Return whether the images and names of a namespace are visible."""
        if namespace == self.default_namespace:
            return True
        if self.scope_names is UNRESTRICTED:
            return is_single_scope(namespace)
        return namespace in self._scope_namespaces

    def has_stack(self, stack: str) -> bool:
        """Return whether a stack is in one of the operation's scopes."""
        scope = self.scopes.by_stack.get(stack)
        return self.scope_names is UNRESTRICTED or (
            scope is not None and scope.Name in self.scope_names
        )

    def choose_namespace(self, reference: Reference) -> str:
        """Return the namespace of the scope that owns the repository, or else the default."""
        scope = self._find_scope(reference)
        return self.default_namespace if scope is None else get_namespace([scope.Name])

    def check_name(self, reference: Reference) -> None:
        """Check that the user may tag an image with this name. Errors: PermissionDenied."""
        assert self.rights is not None
        if reference.digest:
            raise PermissionDenied(
                f"{self.rights.user} cannot name an image {reference.familiar}: "
                "only a pull or a push gives an image a repository's digest"
            )
        scope = self._find_scope(reference)
        if scope is not None:
            self.rights.require("create", "image", scope.first_stack)
        elif not self._is_entitled(self.rights, Entitlement.ALL_IMAGES):
            raise PermissionDenied(
                f"{self.rights.user} lacks the entitlement '{Entitlement.ALL_IMAGES}', which "
                f"the image name {reference.familiar_name} needs: begin the name with a stack of "
                "the scope, or have it added to the scope's images"
            )

    async def check_registry(self, domain: str, insecure_registries: Collection[str]) -> None:
        """Reject a local registry unless it is listed as insecure. Errors: PermissionDenied."""
        if domain not in insecure_registries:
            await check_registry(domain, self.rights, self._list_scopes())

    def check_url_import(self) -> None:
        """Require the entitlement to import from a user-supplied URL. Errors: PermissionDenied."""
        assert self.rights is not None
        if not self._is_entitled(self.rights, Entitlement.DAEMON_REQUESTS):
            raise MissingEntitlement(
                self.rights.user, Entitlement.DAEMON_REQUESTS, "an import from a URL"
            )

    @cached_property
    def _scope_namespaces(self) -> frozenset[str]:
        return frozenset(get_namespace([scope.Name]) for scope in self._list_scopes())

    def _list_scopes(self) -> list[AccessScope]:
        names: Iterable[str] = (
            self.scopes.by_name if self.scope_names is UNRESTRICTED else self.scope_names
        )
        return [self.scopes.by_name[name] for name in sorted(names)]

    def _find_scope(self, reference: Reference) -> AccessScope | None:
        """Return the allowed scope that owns a repository, if any.

        A scope owns the repositories that are named after its stacks or are in its image list.
        """
        if reference.domain == DEFAULT_DOMAIN:
            stack = self.scopes.find_reserving_stack(reference.familiar_name)
            if stack and self.has_stack(stack):
                return self.scopes.by_stack[stack]
        scopes = self._list_scopes()
        return next((scope for scope in scopes if lists_repository(scope, reference)), None)

    def _is_entitled(self, rights: Rights, entitlement: Entitlement) -> bool:
        if self.scope_names is UNRESTRICTED:
            return rights.is_entitled(entitlement, "")
        return any(
            rights.is_entitled(entitlement, scope.first_stack) for scope in self._list_scopes()
        )
