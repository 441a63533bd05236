"""FastAPI dependencies that give routes the query and the body of a request."""

from __future__ import annotations

from typing import Annotated, Any

from fastapi import Depends

from skep.api.http.bodies import build_body_reader
from skep.api.http.query import Arguments, parse_query

Query = Annotated[Arguments, Depends(parse_query)]


def body(kind: type[Any], *, optional: bool = False) -> Any:
    """Return the dependency that decodes a JSON body, as `api.http.bodies.body` does."""
    return Depends(build_body_reader(kind, optional=optional))


DIFF_QUERY = {
    "from": (int, "The older revision; by default the one before `to`."),
    "to": (int, "The newer revision; by default the newest."),
}
