"""Assign SELinux labels to containers, and label their mounts before each start."""

from __future__ import annotations

import asyncio
import errno
import os
import re
import secrets
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from engine.containers.core.create_checks import joined_container
from engine.containers.env import ContainersEnv
from engine.containers.etc_files import get_etc_paths
from engine.containers.record import ContainerRecord
from engine.containers.security.core.labels import (
    LEVEL_COUNT,
    PRIVATE,
    ContainerLabels,
    PolicyContexts,
    choose_labels,
    find_free_level,
    get_relabel_mode,
    is_system_path,
    parse_contexts,
    to_shared,
)
from engine.runtime.core.mount_record import MountRecord
from skep.api.access.fields.mounts import is_bind_volume
from skep.api.errors import Internal, InvalidArgument
from skep.process.tasks import finish_in_thread

_CONTEXT_FILE = Path("/sys/fs/selinux/context")

_XATTR = "security.selinux"
# On file systems such as NFS and FUSE, all files share a label that is fixed at mount time.
_FIXED_LABEL_ERRORS = frozenset({errno.ENOTSUP, errno.EROFS})


def detect_selinux() -> SELinux | None:
    """Return an interface to SELinux, or None if no policy is loaded or access is denied."""
    has_policy = ":" in _read_text("/proc/self/attr/current")
    if not has_policy or not os.access(_CONTEXT_FILE, os.W_OK):
        return None
    match = re.search(
        r'^\s*SELINUXTYPE="?([\w.-]+)', _read_text("/etc/selinux/config"), re.MULTILINE
    )
    policy = match[1] if match else "targeted"
    return SELinux(parse_contexts(_read_text(f"/etc/selinux/{policy}/contexts/lxc_contexts")))


class SELinux:
    """Assigns and applies SELinux labels. The MCS levels in use are read from container records."""

    def __init__(self, defaults: PolicyContexts, context_file: Path = _CONTEXT_FILE) -> None:
        self._defaults = defaults
        self._context_file = context_file
        # The counter gives distinct levels to concurrent creates, whose records are not stored yet.
        self._last_level = secrets.randbelow(LEVEL_COUNT)

    async def assign_labels(self, env: ContainersEnv, record: ContainerRecord) -> ContainerRecord:
        """Return the record of a new container with its labels. Errors: InvalidArgument."""
        used = [other.mount_label for other in env.store.unfiltered.all()]
        self._last_level, level = find_free_level(self._last_level + 1, used)
        modes = (record.host_config.PidMode, record.host_config.IpcMode)
        owners = map(env.store.unfiltered.resolve, filter(None, map(joined_container, modes)))
        joined = [ContainerLabels(owner.process_label, owner.mount_label) for owner in owners]
        labels = choose_labels(record.host_config, self._defaults, level, joined)
        for label in filter(None, labels):
            self._check_label(label)
        for mount in record.mounts:
            if mount.kind == "bind" and get_relabel_mode(mount, record.host_config):
                await asyncio.to_thread(_resolve_bind_source, env, mount.source)
        return replace(record, process_label=labels.process, mount_label=labels.mount)

    async def label_files(
        self, env: ContainersEnv, record: ContainerRecord, spec: Mapping[str, Any]
    ) -> None:
        """Label the host files that an OCI spec mounts. Errors: InvalidArgument, Internal."""
        if not record.mount_label:
            return
        sources = {mount["destination"]: mount["source"] for mount in spec["mounts"]}
        try:
            await finish_in_thread(_label_layers, env, record, self._defaults.ro_file)
            await finish_in_thread(
                _label_etc_and_shm, env, record, [*get_etc_paths(env, record).values()]
            )
            for mount in record.mounts:
                await finish_in_thread(_label_mount, env, record, mount, sources[mount.destination])
        except (OSError, RecursionError) as error:
            raise Internal(f"cannot set the SELinux labels of the mounts: {error}") from error

    def _check_label(self, label: str) -> None:
        try:
            # Unbuffered: a buffered file would retry a rejected write on close and get EBUSY.
            with self._context_file.open("wb", buffering=0) as file:
                file.write(label.encode())
        except OSError as error:
            if error.errno == errno.EINVAL:  # on other errors, skip the validation
                raise InvalidArgument(
                    f"the SELinux policy rejects the label {label}: check the label options, "
                    "and that a policy for containers (container-selinux) is installed"
                ) from error


def _label_layers(env: ContainersEnv, record: ContainerRecord, label: str) -> None:
    """Label the image layers: mprotect(2) checks the underlying file, not the overlay mount."""
    chain_ids = set(record.chain_ids).union(*(mount.chain_ids for mount in record.mounts))
    _, layers = env.images.snapshotter.rootfs_paths(record.id, [*chain_ids])
    for path in map(str, layers):
        if _read_label(path) != label:
            _relabel_tree(path, label)


def _label_etc_and_shm(env: ContainersEnv, record: ContainerRecord, etc_files: list[str]) -> None:
    # Containers in one network namespace share the /etc files, but have different MCS levels.
    is_shared = joined_container(record.host_config.NetworkMode) is not None
    for path in etc_files:
        set_label(path, to_shared(record.mount_label) if is_shared else record.mount_label)
    if record.host_config.IpcMode == "shareable":
        set_label(str(env.files.shm(record.id)), record.mount_label)


def _label_mount(
    env: ContainersEnv, record: ContainerRecord, mount: MountRecord, source: str
) -> None:
    mode = get_relabel_mode(mount, record.host_config)
    label = record.mount_label if mode == PRIVATE else to_shared(record.mount_label)
    if mount.hidden and record.is_task:
        _label_task_file(mount, record.mount_label)
    elif mode and mount.kind == "bind":
        _relabel_tree(_resolve_bind_source(env, mount.source), label)
    elif mode and _may_relabel_volume(env, record, mount) and _read_label(source) != label:
        _relabel_tree(source, label)


def _label_task_file(mount: MountRecord, label: str) -> None:
    """Label a task's secrets, configs or credentials."""
    for path in filter(None, (mount.source, mount.link)):
        _relabel_tree(path, label)
    # Label the tmpfs root too: the agent creates later versions there, and they inherit its label.
    if os.path.isdir(mount.source) and os.path.ismount(root := os.path.dirname(mount.source)):
        set_label(root, to_shared(label))


def _may_relabel_volume(env: ContainersEnv, record: ContainerRecord, mount: MountRecord) -> bool:
    """Return False if a volume binds a system path, or any host path for a restricted user."""
    volume = env.volumes.store.find(mount.volume)
    if volume is None or not (volume.is_local and is_bind_volume(volume.options)):
        return True
    path = os.path.realpath(os.path.join(volume.options.get("device", "/"), mount.subpath))
    return not record.is_restricted and not _is_protected(env, path)


def _resolve_bind_source(env: ContainersEnv, source: str) -> str:
    """Return the real path of a source that may be relabelled. Errors: InvalidArgument."""
    path = os.path.realpath(source)
    if _is_protected(env, path):
        raise InvalidArgument(
            f"SELinux relabeling of {source} is not allowed, since the host depends on its labels: "
            "remove :z or :Z, and use --security-opt label=disable"
        )
    return path


def _is_protected(env: ContainersEnv, path: str) -> bool:
    settings = env.settings.current
    roots = (os.path.realpath(root) for root in (settings.data_root, settings.exec_root))
    return is_system_path(path, roots)


def _read_text(path: str) -> str:
    try:
        return Path(path).read_text(errors="replace")
    except OSError:
        return ""


def _read_label(path: str) -> str:
    """Return a file's label, or "" if it has none."""
    try:
        return os.getxattr(path, _XATTR, follow_symlinks=False).rstrip(b"\0").decode()
    except OSError as error:
        if error.errno not in {errno.ENODATA, errno.ENOTSUP}:
            raise
        return ""


def set_label(path: str, label: str) -> bool:
    """Label a file without following symlinks; return False if its file system has fixed labels."""
    try:
        os.setxattr(path, _XATTR, label.encode(), follow_symlinks=False)
    except OSError as error:
        if error.errno not in _FIXED_LABEL_ERRORS:
            raise
        return False
    return True


def _relabel_tree(path: str, label: str) -> None:
    """Label a file or a tree. The root is labelled last, which marks the tree as complete.

    The walk uses descriptors, since a running container could swap a directory for a symlink.
    """
    if os.path.isdir(path):
        for _, directories, files, descriptor in os.fwalk(path):
            prefix = f"/proc/self/fd/{descriptor}/"
            directories[:] = [
                name for name in directories if _label_if_exists(prefix + name, label)
            ]
            for name in files:
                _label_if_exists(prefix + name, label)
    set_label(path, label)


def _label_if_exists(path: str, label: str) -> bool:
    with suppress(FileNotFoundError):
        return set_label(path, label)
    return False
