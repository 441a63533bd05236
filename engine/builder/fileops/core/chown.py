"""Owners of what a build makes: the text of `--chown`, or the user of a stage."""

from __future__ import annotations

from api.errors import InvalidArgument
from engine.core.runtime.users import resolve_user


class NamesWithLink(InvalidArgument):
    """A linked copy stands on no tree in which names could be looked up."""

    def __init__(self, spec: str) -> None:
        super().__init__(
            f"--chown={spec}: user and group names can't be resolved when used with --link,"
            " use numeric uid[:gid] instead"
        )


def resolve_owner(spec: str, passwd: bytes, group: bytes) -> tuple[int, int]:
    """Return the uid and gid that a text means in a tree with these files.

    A number without a group is that of its group, too; a name has the group that passwd says.
    Errors:  NoSuchUser, NoSuchGroup, IdOutOfRange.
    Source:  the Dockerfile reference, `COPY --chown`.
    """
    name, colon, group_name = spec.partition(":")
    if name.isdecimal() and not (colon and group_name):
        spec = f"{name}:{name}"
    user = resolve_user(spec, passwd, group)
    return user.uid, user.gid
