"""Notes: the lines of a plan that show a guess, or a difference from Compose."""

from __future__ import annotations

from msgspec import Struct


class PlanNote(Struct, frozen=True, kw_only=True):
    """A guess about a stack, or a difference from Compose. It never stops a deploy.

    Kind, Object and Message identify a note, so they must not vary between checkouts or releases:
    they hold no absolute path of the client, line number or digest. Notes that differ only in their
    Object are printed as one line, so the texts must suit one object as well as several.

    Kind: the topic in one word, such as `database`.
    Object: the kind and name of the object, as in `service shop_db`.
    Remedy: the words that confirm the guess or change the behaviour.
    IsNew: false if an earlier deploy of the stack has shown the note.
    """

    Kind: str
    Object: str
    Message: str
    Remedy: str
    IsNew: bool = True
