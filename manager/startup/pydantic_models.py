"""Postpone the Pydantic models that FastAPI defines at its import, mostly those of OpenAPI."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from pydantic import BaseModel


@contextmanager
def defer_pydantic_models() -> Iterator[None]:
    """Let each model that the block defines build its validator at its first use.

    FastAPI calls `model_rebuild` on its recursive models, which would build nearly all of them.
    """
    config, rebuild = BaseModel.model_config, vars(BaseModel)["model_rebuild"]

    def rebuild_if_used(model: type[BaseModel], /, **options: object) -> object:
        # Pydantic passes options when a model is used, and FastAPI passes none.
        return rebuild.__func__(model, **options) if options else None

    BaseModel.model_config = {**config, "defer_build": True}
    BaseModel.model_rebuild = classmethod(rebuild_if_used)  # type: ignore[assignment]  # a wrapper
    try:
        yield
    finally:
        BaseModel.model_config = config
        BaseModel.model_rebuild = rebuild  # type: ignore[method-assign]  # the original
