"""A secret's data never appears in a log line or traceback."""

from __future__ import annotations

from manager.state.objects.secret import Secret
from skep.api.types.secrets import SecretSpec


def test_repr_hides_the_data() -> None:
    secret = Secret(id="s1", spec=SecretSpec(Name="password", Data=b"hunter2"))

    for text in (repr(secret), str(secret), f"{[secret]}"):
        assert "hunter2" not in text
        assert "password" in text
