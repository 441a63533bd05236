"""Redact the fields of a response that a restricted user may not see.

Each field has a visibility class (see `response_fields.py`). A user's clearance is the set of
visibility classes that the user may see.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Final, TypeVar, cast

from msgspec import Struct
from msgspec.structs import replace

from skep.api.access.field_plans import Clearance, compile_plan, find_object_kind
from skep.api.access.operation import Action, Resource
from skep.api.access.redaction import hide_all
from skep.api.access.request import AccessRequest
from skep.api.access.response_fields import PUBLIC_DOCUMENTS
from skep.api.access.rights import Rights
from skep.api.access.table import OPERATIONS
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.access.visibility import ObjectKind, Visibility
from skep.api.errors import NotFound, SkepError
from skep.api.types.tasks import TaskSpec

T = TypeVar("T")

PUBLIC_ONLY: Final[Clearance] = frozenset({Visibility.PUBLIC})

_VISIBILITY_VERBS: Final[tuple[tuple[Visibility, Action], ...]] = (
    (Visibility.REVEAL, "reveal"),
    (Visibility.LOGS, "logs"),
)
_SERVICE_KINDS: Final = ("stack", "task", "rollout")
_UNOWNED_KINDS: Final = ("cluster", "node", "system")
_OWNER_LOOKUPS: Final = {
    row.name: replace(row, action="reveal") for row in OPERATIONS if row.action == "inspect"
}
"""Inspect operations for owner lookups. They use `reveal`, so that an object that is only on a
scope's allow-list does not count as owned by that scope.
"""


def hide_values(value: T) -> T:
    """Redact an API object for a reader who has neither the `reveal` nor the `logs` permission."""
    return _Renderer(lambda _kind, _struct: PUBLIC_ONLY).render(value, PUBLIC_ONLY)


def get_clearance(rights: Rights, kind: Resource, stacks: Iterable[str]) -> Clearance:
    """Return the clearance that a user has for objects of `kind` in every one of `stacks`."""
    kind = "service" if kind in _SERVICE_KINDS else kind
    checked_rights = [rights.get_permissions(stack).rights for stack in stacks] or [
        rights.cluster.rights
    ]
    return PUBLIC_ONLY.union(
        v for v, verb in _VISIBILITY_VERBS if all((verb, kind) in r for r in checked_rights)
    )


def redact_owned(value: T, rights: Rights, kind: Resource, stacks: Iterable[str]) -> T:
    """Redact an event or other object that belongs to one of `stacks`, based on a user's rights."""
    clearance = get_clearance(rights, kind, stacks)
    return _Renderer(lambda _kind, _struct: clearance).render(value, clearance)


class Redactor:
    """Redacts the response to one request from a restricted user."""

    def __init__(self, request: AccessRequest, rights: Rights) -> None:
        self._request = request
        self._rights = rights
        self._renderer = _Renderer(self._get_object_clearance)
        self._clearance_cache: dict[tuple[str, str], Clearance] = {}
        self.clearance = self._compute_default_clearance(request.operation.resource)
        """The user's clearance for objects without an owner."""

    def render(self, value: T) -> T:
        """Redact a response or part of it. Untyped text is unclassified, so it is hidden."""
        if isinstance(value, Struct):
            return self._renderer.render(value, self.clearance)
        if self._request.operation.name in PUBLIC_DOCUMENTS:
            return value
        if isinstance(value, list | tuple):
            return cast("T", [self.render(item) for item in value])
        return cast("T", hide_all(value))

    def _get_object_clearance(self, kind: ObjectKind, struct: Struct) -> Clearance:
        ref = getattr(struct, kind.ref_field) if kind.ref_field else self._request.target
        if kind.is_optional and not ref:
            return self.clearance
        key = kind.kind, ref
        if key not in self._clearance_cache:
            self._clearance_cache[key] = self._look_up_clearance(kind, ref)
        return self._clearance_cache[key]

    def _look_up_clearance(self, kind: ObjectKind, ref: str) -> Clearance:
        rights, find_owner = self._rights, self._request.find_owner
        if not any(rights.allows_anywhere(verb, kind.kind) for _, verb in _VISIBILITY_VERBS):
            return PUBLIC_ONLY
        if not (kind.operation and find_owner):
            return self._compute_default_clearance(kind.kind)
        try:
            lookup = replace(self._request, operation=_OWNER_LOOKUPS[kind.operation], target=ref)
            target_object = find_owner(lookup)
        except NotFound:  # removed meanwhile, or known only to another process
            return self._compute_default_clearance(kind.kind)
        except SkepError:
            return get_clearance(rights, kind.kind, [""])
        return get_clearance(rights, kind.kind, [target_object.stack])

    def _compute_default_clearance(self, kind: Resource) -> Clearance:
        """Return the user's clearance in the stack that owns the request's target.

        Without a target, return the clearance common to all stacks that the response may include.
        """
        rights, operation, target_object = (
            self._rights,
            self._request.operation,
            self._request.target_object,
        )
        if kind in _UNOWNED_KINDS:
            return get_clearance(rights, "cluster", [""])
        if target_object is not None:
            return get_clearance(rights, kind, [target_object.stack])
        verb: Action = operation.action if kind == operation.resource else "list"
        if kind == "build":  # the build cache and history are per user: see `restrict_builds`
            candidates: tuple[Action, ...] = ("create", "inspect")
            verb = next((v for v in candidates if rights.allows_anywhere(v, kind)), verb)
        stacks = rights.get_stacks(verb, kind)
        return get_clearance(rights, kind, [""] if stacks is UNRESTRICTED else stacks)


class _Renderer:
    """Applies each type's redaction plan to values, and copies only the objects that change."""

    def __init__(self, get_object_clearance: Callable[[ObjectKind, Struct], Clearance]) -> None:
        self._get_object_clearance = get_object_clearance
        # Many tasks share one spec. The cache keeps the original so that its `id()` is not reused.
        self._specs: dict[tuple[int, Clearance], tuple[TaskSpec, Any]] = {}

    def render(self, value: T, clearance: Clearance) -> T:
        rendered: Any = value
        if isinstance(value, TaskSpec):
            if (key := (id(value), clearance)) not in self._specs:
                self._specs[key] = value, self._render_struct(value, clearance)
            rendered = self._specs[key][1]
        elif isinstance(value, Struct):
            rendered = self._render_struct(value, clearance)
        elif isinstance(value, list | tuple):
            rendered = [self.render(item, clearance) for item in value]
        elif isinstance(value, dict):
            rendered = {name: self.render(item, clearance) for name, item in value.items()}
        return cast("T", rendered)

    def _render_struct(self, struct: Struct, clearance: Clearance) -> Struct:
        struct_type: type = type(struct)
        if (kind := find_object_kind(struct_type)) is not None:
            clearance = self._get_object_clearance(kind, struct)
        changes = {}
        for name, mask in compile_plan(struct_type, clearance):
            if value := getattr(struct, name):
                rendered = self.render(value, clearance) if mask is None else mask(value, struct)
                if rendered is not value:
                    changes[name] = rendered
        return replace(struct, **changes) if changes else struct
