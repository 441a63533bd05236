"""Permission bits as `--chmod` writes them: `755`, or letters such as `u=rwX,go+r`.

Source:  chmod(1p). Without u, g, o or a, a change is meant for all three.
"""

from __future__ import annotations

from api.errors import InvalidArgument

_SHIFTS = {"u": 6, "g": 3, "o": 0}
_BITS = {"r": 4, "w": 2, "x": 1}
_SET_ID = {"u": 0o4000, "g": 0o2000}
_STICKY = 0o1000
_ALL = 0o7777


class BadMode(InvalidArgument):
    """A `--chmod` is neither octal nor made of letters that chmod knows."""

    def __init__(self, text: str) -> None:
        super().__init__(
            f"invalid chmod parameter: '{text}'. it should be octal string and between 0 and 07777,"
            " or letters such as u=rwX,go=rX"
        )


class ModeChange:
    """What a `--chmod` does to the bits of a file or directory."""

    __slots__ = ("_changes", "octal")

    def __init__(self, text: str) -> None:
        """Read a `--chmod`. Errors: BadMode."""
        self.octal: int | None = None
        self._changes: list[tuple[str, str, str]] = []
        if text[:1].isdigit():
            self.octal = _octal(text)
        else:
            for clause in text.split(","):
                self._changes += _clause(clause, text)

    def apply(self, mode: int, *, is_directory: bool) -> int:
        """Return the new permission bits (with set-user-id and the like) for present ones."""
        if self.octal is not None:
            return self.octal
        for who, sign, what in self._changes:
            changed = _bits(who, what, mode, is_directory=is_directory)
            if sign == "+":
                mode |= changed
            elif sign == "-":
                mode &= ~changed
            else:
                mode = mode & ~_owned(who, is_directory=is_directory) | changed
        return mode & _ALL


def _octal(text: str) -> int:
    try:
        mode = int(text, 8)
    except ValueError:
        raise BadMode(text) from None
    if mode > _ALL:
        raise BadMode(text)
    return mode


def _clause(clause: str, text: str) -> list[tuple[str, str, str]]:
    """Return the (who, sign, what) of a clause such as `ug+rw-x`."""
    rest = clause.lstrip("ugoa")
    who = clause[: len(clause) - len(rest)]
    who = "ugo" if not who or "a" in who else who
    found = []
    while rest:
        sign, rest = rest[0], rest[1:]
        what = rest[: len(rest) - len(rest.lstrip("rwxXstugo"))]
        rest = rest[len(what) :]
        is_copy = what in _SHIFTS
        if sign not in "+-=" or (not is_copy and what.strip("rwxXst")):
            raise BadMode(text)
        found.append((who, sign, what))
    if not found:
        raise BadMode(text)
    return found


def _bits(who: str, what: str, mode: int, *, is_directory: bool) -> int:
    if what in _SHIFTS:
        one = mode >> _SHIFTS[what] & 7
    else:
        one = sum(_BITS[letter] for letter in set(what) & _BITS.keys())
        if "X" in what and (is_directory or mode & 0o111):
            one |= 1
    bits = sum(one << _SHIFTS[each] for each in set(who))
    if "s" in what:
        bits |= sum(_SET_ID.get(each, 0) for each in set(who))
    return bits | (_STICKY if "t" in what else 0)


def _owned(who: str, *, is_directory: bool) -> int:
    """Return the bits that `=` clears; directories keep theirs that are no permissions."""
    special = 0 if is_directory else sum(_SET_ID.get(each, 0) for each in set(who))
    return sum(7 << _SHIFTS[each] for each in set(who)) | special
