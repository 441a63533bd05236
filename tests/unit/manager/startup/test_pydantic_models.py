"""FastAPI's models are built at their first use."""

import subprocess
import sys

_CODE = """
from manager.startup.pydantic_models import defer_pydantic_models
with defer_pydantic_models():
    from fastapi.openapi.models import Schema
print(Schema.__pydantic_complete__)
print(Schema.model_validate({"items": {"type": "string"}}).items.type)
"""


def test_recursive_model_is_built_at_its_first_use():
    output = subprocess.check_output([sys.executable, "-c", _CODE], text=True)

    assert output.split() == ["False", "string"]
