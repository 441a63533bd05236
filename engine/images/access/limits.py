"""Image access control: the namespaces, names and registries that a user or task may use."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from functools import cached_property

from engine.core.images.image_names import get_namespace, is_single_scope
from skep.api.access.repositories import lists_repository
from skep.api.access.rights import MissingEntitlement, Rights
from skep.api.access.scopes import ScopeIndex
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.errors import PermissionDenied
from skep.api.references import DEFAULT_DOMAIN, Reference
from skep.api.types.access import AccessScope, Entitlement
from skep.registry.access import check_registry


@dataclass(frozen=True, kw_only=True)
class ImageAccess:
    """The image access restrictions of one request or task.

    rights:       the user's permissions and entitlements; None for a task, which has no user.
    scope_names:  the scopes in which the operation is allowed.
    home:         the default namespace, for new images and names that match no scope.
    """

    rights: Rights | None
    scopes: ScopeIndex
    scope_names: frozenset[str] | Unrestricted
    home: str

    @property
    def stack(self) -> str:
        """The stack that owns the operation's events; "" unless there is exactly one scope."""
        scopes = [] if self.scope_names is UNRESTRICTED else self._list_scopes()
        return scopes[0].stacks[0] if len(scopes) == 1 else ""

    @property
    def own_namespaces(self) -> frozenset[str]:
        """The default namespace and, unless access is cluster-wide, each scope's namespace."""
        is_cluster_wide = self.scope_names is UNRESTRICTED
        return frozenset({self.home, *(() if is_cluster_wide else self._scope_namespaces)})

    def can_see(self, namespace: str) -> bool:
        """Return whether the images and names of a namespace are visible."""
        if namespace == self.home:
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
        """Return the namespace of the scope that owns the repository, or else `home`."""
        scope = self._find_scope(reference)
        return self.home if scope is None else get_namespace([scope.Name])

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
            self.rights.require("create", "image", scope.stacks[0])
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
        """Return the allowed scope that owns a repository, by stack name or by its image list."""
        if reference.domain == DEFAULT_DOMAIN:
            stack = self.scopes.find_reserving_stack(reference.familiar_name)
            if stack and self.has_stack(stack):
                return self.scopes.by_stack[stack]
        return next((s for s in self._list_scopes() if lists_repository(s, reference)), None)

    def _is_entitled(self, rights: Rights, entitlement: Entitlement) -> bool:
        stacks = (
            [""] if self.scope_names is UNRESTRICTED else [s.stacks[0] for s in self._list_scopes()]
        )
        return any(rights.is_entitled(entitlement, stack) for stack in stacks)
