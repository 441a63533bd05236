"""Find the major version of a database's image: by its variables, or else by its tag."""

from __future__ import annotations

import re
from typing import Final

from msgspec import Struct

from skep.api.recipes.recipe import Recipe
from skep.api.types.distribution.image_settings import ImageSettings

_NUMBER: Final = r"([0-9]{1,4}(?:\.[0-9]{1,4})*)(?![0-9])"
_IN_VARIABLE: Final = re.compile(rf"(?:[0-9]:)?{_NUMBER}")  # a package's version may have an epoch


class MajorVersion(Struct, frozen=True):
    """The part of a version on which the format of the files depends, such as 17 or 8.4.

    A tag such as `mysql:8` gives fewer numbers, and so equals each version that begins with them.
    """

    numbers: tuple[int, ...]
    is_from_tag: bool = False

    def __str__(self) -> str:
        return ".".join(map(str, self.numbers))

    def is_older_than(self, other: MajorVersion) -> bool:
        """Return whether this version is known to precede the other."""
        length = min(len(self.numbers), len(other.numbers))
        return self.numbers[:length] < other.numbers[:length]

    def differs_from(self, other: MajorVersion) -> bool:
        """Return whether two versions are known to differ."""
        return self.is_older_than(other) or other.is_older_than(self)


FIRST_WITH_VERSIONED_PATH: Final = MajorVersion((18,))
"""From it on, PostgreSQL's image declares /var/lib/postgresql, with a folder for each version."""


def find_version(
    recipe: Recipe, reference: str, image: ImageSettings | None
) -> MajorVersion | None:
    """Return the version of an image's server; None if neither its settings nor its tag tell."""
    for name, _, value in (entry.partition("=") for entry in (image.Env if image else ())):
        if name == recipe.version_variable and (match := _IN_VARIABLE.match(value)):
            return _parse(recipe, match[1], is_from_tag=False)
    return read_tag(recipe, (image and image.Base) or reference)


def read_tag(recipe: Recipe, reference: str) -> MajorVersion | None:
    """Return the version in the tag of a well-known image. Other tags count their own releases."""
    name = reference.partition("@")[0].rpartition("/")[2]
    match = re.match(f"(?:{recipe.version_tag}){_NUMBER}", name) if recipe.version_tag else None
    return match and _parse(recipe, match[1], is_from_tag=True)


def _parse(recipe: Recipe, text: str, *, is_from_tag: bool) -> MajorVersion:
    return MajorVersion(tuple(map(int, text.split(".")))[: recipe.version_length], is_from_tag)
