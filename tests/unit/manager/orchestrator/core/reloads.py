"""Services that reload their secrets."""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace

from skep.api.labels.table.secrets import CHANGE_MODE
from skep.api.types.secrets import FileTarget, SecretReference
from skep.api.types.services import ServiceSpec
from tests.stateful.specs import with_container
from tests.unit.manager.orchestrator.core.world import replicas, spec

LABELS = {CHANGE_MODE.name: "signal", "skep.secrets.env.TOKEN": "token"}


def reference(secret_id: str, target: str, **file: Any) -> SecretReference:
    file_target = FileTarget(Name=target, **file)
    return SecretReference(SecretID=secret_id, SecretName=secret_id, File=file_target)


def service(*secrets: SecretReference, labels: dict[str, str] = LABELS, **rest: Any) -> ServiceSpec:
    return replace(with_container(spec(replicas(1)), Secrets=[*secrets], **rest), Labels=labels)


KEY, NEW_KEY, TOKEN = reference("k1", "key"), reference("k2", "key"), reference("t1", "token")
