"""A registry through which features offer components to each other."""

from __future__ import annotations

from typing import Any, TypeVar

T = TypeVar("T")


class Components:
    """Holds at most one component of each class."""

    def __init__(self) -> None:
        self._components: dict[type[Any], Any] = {}

    def add(self, component: T) -> T:
        """Offer a component to the features that come later, and return it."""
        assert type(component) not in self._components, component
        self._components[type(component)] = component
        return component

    def get(self, kind: type[T]) -> T:
        """Return the component of a class. Errors: KeyError if no earlier feature has added it."""
        component: T = self._components[kind]
        return component

    def list_all(self) -> list[object]:
        """Return all components."""
        return [*self._components.values()]
