"""Resolve the owner of new files, from `--chown` or from the stage's USER."""

from __future__ import annotations

from engine.runtime.core.users import resolve_user
from skep.api.errors import InvalidArgument


class LinkRequiresNumericOwner(InvalidArgument):
    """`COPY --link` has no lower layers in which to look up user and group names."""

    def __init__(self, spec: str) -> None:
        super().__init__(
            f"--chown={spec}: user and group names can't be resolved when used with --link,"
            " use numeric uid[:gid] instead"
        )


def resolve_owner(spec: str, passwd: bytes, group: bytes) -> tuple[int, int]:
    """Resolve `user[:group]` to a uid and gid, using the given passwd and group files.

    A numeric user without a group uses its uid as the gid; a named user gets its primary group.
    Errors:  NoSuchUser, NoSuchGroup, IdOutOfRange.
    Source:  the Dockerfile reference, `COPY --chown`.
    """
    name, colon, group_name = spec.partition(":")
    if name.isdecimal() and not (colon and group_name):
        spec = f"{name}:{name}"
    user = resolve_user(spec, passwd, group)
    return user.uid, user.gid
