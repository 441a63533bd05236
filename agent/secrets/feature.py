"""Register the files of tasks' leases and identity tokens."""

from __future__ import annotations

from typing import Final

from agent.feature import DaemonContext, NodeContext, NodeFeature, log_failure
from agent.hooks import Hooks
from agent.secrets.credentials import remove_credentials
from agent.secrets.task_tmpfs import TmpfsCredentialFiles


def _create(context: NodeContext) -> Hooks:
    context.add(_create_files(context))
    return Hooks()


async def _leave(context: DaemonContext, _node_id: str) -> None:
    await log_failure(remove_credentials(_create_files(context)))


def _create_files(context: DaemonContext) -> TmpfsCredentialFiles:
    return TmpfsCredentialFiles(
        context.engine.containers.settings.current.exec_root / "credentials"
    )


FEATURE: Final = NodeFeature(_create, _leave)
