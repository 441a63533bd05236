"""Hidden values return when a client sends an inspected spec back."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from manager.access.admission.core.hidden_values import UnknownHiddenValue, restore_values
from skep.api.access.redaction import HIDDEN
from skep.api.access.redactor import hide_values
from skep.api.types.services import ServiceSpec

MAPS = st.dictionaries(
    st.sampled_from(["a", "splunk-token"]), st.sampled_from(["1", "password=2", "tcp://u:p@host"])
)


def build_spec(env: list[str], values: dict[str, str], targets: str = "ab") -> ServiceSpec:
    mounts = [
        {"Target": target, "VolumeOptions": {"DriverConfig": {"Options": {**values, "o": option}}}}
        for target in targets
        for option in [f"password={target}"]
    ]
    template: dict[str, Any] = {
        "ContainerSpec": {"Env": env, "Labels": values, "Mounts": mounts},
        "LogDriver": {"Options": values},
    }
    return msgspec.convert({"Labels": values, "TaskTemplate": template}, ServiceSpec)


@given(st.lists(st.text("ab=", max_size=4)), MAPS)
def test_restoring_undoes_hiding(env: list[str], values: dict[str, str]) -> None:
    spec = build_spec(env, values)
    hidden = hide_values(spec)

    assert b"password=" not in msgspec.json.encode(hidden)
    assert restore_values(hidden, spec) == spec


def test_changed_and_reordered_values_are_kept() -> None:
    stored = build_spec(["A=1", "B=2", "C=3"], {})
    sent = hide_values(build_spec(["B=2", "A=1"], {}, "ba"))
    assert sent.TaskTemplate.ContainerSpec is not None
    sent.TaskTemplate.ContainerSpec.Env.append("C=new")

    assert restore_values(sent, stored) == build_spec(["B=2", "A=1", "C=new"], {}, "ba")


@pytest.mark.parametrize("sent", [build_spec([f"B={HIDDEN}"], {}), build_spec([], {"b": HIDDEN})])
def test_hidden_value_that_is_not_stored_is_refused(sent: ServiceSpec) -> None:
    with pytest.raises(UnknownHiddenValue):
        restore_values(sent, build_spec(["A=1"], {"a": "1"}))
