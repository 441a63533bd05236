"""Parse and apply `--chmod`: octal (`755`) or symbolic (`u=rwX,go+r`).

Source:  chmod(1p). A clause without u, g, o or a applies to all three classes.
"""

from __future__ import annotations

from skep.api.errors import InvalidArgument

_SHIFTS = {"u": 6, "g": 3, "o": 0}
_BITS = {"r": 4, "w": 2, "x": 1}
_SET_ID = {"u": 0o4000, "g": 0o2000}
_STICKY = 0o1000
_MODE_MASK = 0o7777


class InvalidChmod(InvalidArgument):
    """A `--chmod` value is neither octal nor symbolic."""

    def __init__(self, text: str) -> None:
        super().__init__(
            f"invalid chmod parameter: '{text}'. it should be octal string and between 0 and 07777,"
            " or a symbolic mode such as u=rwX,go=rX"
        )


class ChmodSpec:
    """A parsed `--chmod` value."""

    __slots__ = ("_operations", "octal")

    def __init__(self, text: str) -> None:
        """Parse a `--chmod` value. Errors: InvalidChmod."""
        self.octal: int | None = None
        self._operations: list[tuple[str, str, str]] = []
        if text[:1].isdigit():
            self.octal = _parse_octal(text)
        else:
            for clause in text.split(","):
                self._operations += _parse_clause(clause, text)

    def apply(self, mode: int, *, is_directory: bool) -> int:
        """Return the new permission bits, including setuid, setgid and sticky."""
        if self.octal is not None:
            return self.octal
        for classes, operator, permissions in self._operations:
            bits = _compute_permission_bits(classes, permissions, mode, is_directory=is_directory)
            if operator == "+":
                mode |= bits
            elif operator == "-":
                mode &= ~bits
            else:
                mode = mode & ~_compute_cleared_bits(classes, is_directory=is_directory) | bits
        return mode & _MODE_MASK


def _parse_octal(text: str) -> int:
    try:
        mode = int(text, 8)
    except ValueError:
        raise InvalidChmod(text) from None
    if mode > _MODE_MASK:
        raise InvalidChmod(text)
    return mode


def _parse_clause(clause: str, text: str) -> list[tuple[str, str, str]]:
    """Return the (classes, operator, permissions) of a clause such as `ug+rw-x`."""
    rest = clause.lstrip("ugoa")
    classes = clause[: len(clause) - len(rest)]
    classes = "ugo" if not classes or "a" in classes else classes
    operations = []
    while rest:
        operator, rest = rest[0], rest[1:]
        permissions = rest[: len(rest) - len(rest.lstrip("rwxXstugo"))]
        rest = rest[len(permissions) :]
        is_copy = permissions in _SHIFTS
        if operator not in "+-=" or (not is_copy and permissions.strip("rwxXst")):
            raise InvalidChmod(text)
        operations.append((classes, operator, permissions))
    if not operations:
        raise InvalidChmod(text)
    return operations


def _compute_permission_bits(
    classes: str, permissions: str, mode: int, *, is_directory: bool
) -> int:
    if permissions in _SHIFTS:
        rwx = mode >> _SHIFTS[permissions] & 7
    else:
        rwx = sum(_BITS[char] for char in set(permissions) & _BITS.keys())
        if "X" in permissions and (is_directory or mode & 0o111):
            rwx |= 1
    bits = sum(rwx << _SHIFTS[user_class] for user_class in set(classes))
    if "s" in permissions:
        bits |= sum(_SET_ID.get(user_class, 0) for user_class in set(classes))
    return bits | (_STICKY if "t" in permissions else 0)


def _compute_cleared_bits(classes: str, *, is_directory: bool) -> int:
    """Return the bits that `=` clears; directories keep their setuid and setgid bits."""
    special = 0 if is_directory else sum(_SET_ID.get(user_class, 0) for user_class in set(classes))
    return sum(7 << _SHIFTS[user_class] for user_class in set(classes)) | special
