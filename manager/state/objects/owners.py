"""Find the stack that owns a stored object."""

from __future__ import annotations

from manager.state.objects.backup import BackupRepository, VolumeBackup
from manager.state.objects.claim import Claim
from manager.state.objects.config import Config
from manager.state.objects.image import LocalImage
from manager.state.objects.network import Network
from manager.state.objects.node import NodeVolume
from manager.state.objects.secret import Secret, SyncProblem
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision
from manager.state.objects.standby_copy import StandbyCopy
from manager.state.objects.volume_operation import VolumeOperation
from skep.api.types.deploys.stacks import NAMESPACE_LABEL


def get_owner(item: object) -> str:
    """Return the stack that owns an object; "" if none does.

    The field `owner` is set when a restricted user creates the object, and never changes. If it
    is empty, the stack label is used. Tasks, revisions and rollouts belong to their service.
    """
    match item:
        case Service() | Secret() | Config() | Network():
            return item.owner or item.spec.Labels.get(NAMESPACE_LABEL, "")
        case VolumeOperation() | VolumeBackup() if item.former_scope_id:
            return ""  # the stack's present scope must not see it
        case Claim() | NodeVolume() | LocalImage() | VolumeOperation():
            return item.owner
        case VolumeBackup() | BackupRepository() | StandbyCopy():
            return item.owner
        case StackRevision() | SyncProblem():
            return item.stack
        case _:
            return ""
