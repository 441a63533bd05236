"""Convert a project's bind mounts so that they work on nodes that lack the client's files.

The conversion depends on the mount's source:

    an absolute path                    a path on the node; with the short syntax, created if absent
    a missing or empty directory        created on the node, in the stack's own directory
    small files that tasks only read    configs and secrets; a tmpfs masks the image's directory
    anything else                       must exist on the node; reported as a hazard (a warning)

Files that are sent with the stack are *embedded*. They become ordinary config and secret
definitions, so later steps need no special cases.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import PurePath
from typing import Final

from skep.api.derived_names import derive_name
from skep.api.types.deploys.hazards import HazardKind
from skep.api.types.deploys.stacks import StackProject
from skep.client.compose.core.namespace import Namespace
from skep.client.compose.core.project_files import (
    MAX_STACK_BYTES,
    MAX_STACK_FILES,
    LocalFile,
    LocalTree,
    is_secret,
    looks_like_config,
)
from skep.client.compose.core.values import Section

_EMPTY_TEMPLATE: Final = b'{{""}}'  # configs cannot be empty, so use a template that renders ""
_FILE_NAME: Final = re.compile(
    r"\.env.*|.+\.(c[o]?nf|cfg|crt|env|ini|js|json|key|pem|py|sh|sql|toml|txt|xml|ya?ml)"
    r"|.+\.(acl|cer|cert|csv|hcl|html|lua|php|properties|pub|rb|sqlite3?|template|tmpl|vcl)"
    r"|(?!Profile)[A-Z][a-z]+file(\..+)?|\.?ht(access|passwd)|\.[a-z]{2,}rc"
    r"|authorized_keys|crontab|known_hosts|sshd?_config"
)
_COPY_TO_NODES_HINT: Final = "copy it to the nodes, and write its absolute path there"


def iterate_local_binds(model: Section, origin: str = "project") -> Iterator[Section]:
    """Yield the bind mounts whose source has the given origin, `project` or `home`."""
    for service in model["services"].values():
        yield from (m for m in service.get("volumes", ()) if m.get("origin") == origin)


@dataclass(slots=True)
class BindConverter:
    """Converts the bind mounts of a parsed compose model to node paths, configs and secrets.

    directory:  the project directory on the client.
    stored:     the project settings that earlier deploys have stored.
    trees:      the local contents of each bind source from `iterate_local_binds`.
    empty_home_sources:  the bind sources under the home directory that are missing or empty.
    contents:   receives the data of each generated config or secret, keyed by its `file` value.
    """

    namespace: Namespace
    directory: PurePath
    stored: StackProject
    trees: Mapping[str, LocalTree | None]
    empty_home_sources: Collection[str]
    contents: dict[str, bytes]
    _writable_paths: set[str] = field(default_factory=set)
    _data_directories: set[str] = field(default_factory=set)
    _embedded_sizes: dict[str, int] = field(default_factory=dict)

    @property
    def node_directory(self) -> str:
        """The project's path on the nodes. The first deploy sets it, so all checkouts share it."""
        return self.stored.Directory or _to_posix(self.directory)

    @property
    def data_directories(self) -> tuple[str, ...]:
        """The data directories on the nodes, from this deploy and earlier deploys."""
        return tuple(sorted({*self.stored.Folders, *self._data_directories}))

    def place(self) -> None:
        """Rewrite the model's bind mounts in place, adding secrets and configs as needed."""
        model = self.namespace.model
        for key, volume in model.get("volumes", {}).items():
            model["volumes"][key] = self._resolve_device_path(key, volume)
        self._writable_paths = {
            self._get_path(m) for m in iterate_local_binds(model) if self.is_writable(m)
        }
        for name, original in sorted(model["services"].items()):
            service = model["services"][name] = original.copy()
            service["volumes"] = [
                converted
                for mount in original.get("volumes", ())
                for converted in self._convert_mount(name, service, original, mount)
            ]

    def _resolve_device_path(self, key: str, volume: Section) -> Section:
        """Make the `device` path of an `o: bind` volume absolute, as Compose does."""
        options = volume.get("driver_opts", {})
        device = options.get("device", "")
        if "bind" not in options.get("o", "").split(",") or not device.startswith("."):
            return volume
        converted, source = volume.copy(), _join(self.node_directory, device)
        converted["driver_opts"] = {**options, "device": source}
        self.namespace.report.add_hazard(
            HazardKind.NODE,
            f"volume {self.namespace.find('volumes', key, volume.location)[0]}",
            options.locate("device"),
            f"{device} is not sent to the nodes: tasks start only on a node that has {source}",
            f"remove driver_opts; or {_COPY_TO_NODES_HINT}",
        )
        return converted

    def _get_path(self, mount: Section) -> str:
        return posixpath.relpath(_to_posix(mount["source"]), _to_posix(self.directory))

    def is_writable(self, mount: Section) -> bool:
        """Return whether tasks may write to a bind mount of a project path."""
        if "read_only" in mount:
            return not mount["read_only"]
        path, tree = self._get_path(mount), self.trees[mount["source"]]
        # If the client runs on a node, the source may hold files that tasks wrote, not configs.
        if tree is None or tree.is_empty or tree.unsendable_reason or path in self.stored.Folders:
            return True
        return not looks_like_config(path, mount["target"], tree)

    def _convert_mount(
        self, name: str, service: Section, original: Section, mount: Section
    ) -> list[Section]:
        if mount.get("type") != "bind":
            return [mount]
        if mount.get("origin") == "home" and not self._is_new_directory(mount):
            text = f"{mount['source']} is in the home folder on this machine, and is not sent"
            remedy = f"move it into the project, or {_COPY_TO_NODES_HINT}"
            self._add_hazard(HazardKind.NODE, name, mount, text, remedy)
        if mount.get("origin") != "project":
            is_local = mount.get("origin") == "home"
            source = _to_node_path(mount["source"]) if is_local else mount["source"]
            return [_make_node_mount(mount, source, create_host_path=mount.get("is_short", False))]
        path, tree = self._get_path(mount), self.trees[mount["source"]]
        source = posixpath.normpath(posixpath.join(self.node_directory, path))
        if tree is None or tree.is_empty:
            create_host_path = tree is not None or mount.get("is_short", False)
            converted = _make_node_mount(mount, source, create_host_path=create_host_path)
            self._handle_empty_source(name, converted, path, is_missing=tree is None)
            return [converted]
        if unsendable_reason := self._try_reserve_embedding(path, tree):
            self._report_not_embedded(name, mount, path, source, unsendable_reason)
            # Create only known data directories: an empty directory would mask missing files.
            return [_make_node_mount(mount, source, create_host_path=path in self.stored.Folders)]
        return self._embed_files(service, original, mount, path, tree)

    def _is_new_directory(self, mount: Section) -> bool:
        """Return whether the source is a missing or empty directory that nodes will create."""
        is_file = _FILE_NAME.fullmatch(posixpath.basename(_to_node_path(mount["source"])))
        return mount["source"] in self.empty_home_sources and mount["is_short"] and not is_file

    def _handle_empty_source(
        self, name: str, mount: Section, path: str, *, is_missing: bool
    ) -> None:
        create_host_path = mount.get("bind", {}).get("create_host_path")
        is_file = any(_FILE_NAME.fullmatch(posixpath.basename(p)) for p in (path, mount["target"]))
        if is_missing and (not create_host_path or is_file):
            effect = (
                "nodes create a folder in its place"
                if create_host_path
                else "nodes may lack it too"
            )
            text = f"{_format_path(path)} does not exist on this machine, and {effect}"
            self._add_hazard(
                HazardKind.NODE, name, mount, text, f"create it, or {_COPY_TO_NODES_HINT}"
            )
        elif create_host_path and not mount.get("read_only"):
            self._data_directories.add(path)
        elif not any(_contains(other, f"{path}/") for other in self._writable_paths):
            text = "missing or empty here, so treated as a folder that nodes create"
            self._add_note("folder", path, text, "add the files that tasks should read")

    def _try_reserve_embedding(self, path: str, tree: LocalTree) -> str:
        """Reserve room to embed the files; return the reason if that fails, or "" on success."""
        if tree.unsendable_reason:
            return tree.unsendable_reason
        # Do not send a copy if a writable mount overlaps the path: readers must see its writes.
        if path in self._writable_paths or (
            tree.is_directory
            and any(
                _contains(other, path) or _contains(path, other) for other in self._writable_paths
            )
        ):
            return "tasks may write to it"
        sizes = self._embedded_sizes | {
            _join(path, name): len(f.data) for name, f in tree.files.items()
        }
        if len(sizes) > MAX_STACK_FILES or sum(sizes.values()) > MAX_STACK_BYTES:
            return f"a stack sends at most {MAX_STACK_FILES} files and {MAX_STACK_BYTES >> 10} KiB"
        self._embedded_sizes = sizes
        return ""

    def _report_not_embedded(
        self, name: str, mount: Section, path: str, source: str, unsendable_reason: str
    ) -> None:
        text = f"{_format_path(path)} is not sent to the nodes, because {unsendable_reason}: "
        remedies = ["put it into the image", _COPY_TO_NODES_HINT]
        if path in self.stored.Folders:
            text += f"tasks see {source} of their node"
            remedies = [f"if that is right, write {source}:{mount['target']}"]
        else:
            text += f"tasks start only on a node that has {source}"
        if not mount.get("read_only"):
            tree = self.trees[mount["source"]]
            if tree is not None and not tree.unsendable_reason:
                remedies.insert(0, "add :ro if tasks only read it")
            if tree is not None and tree.is_directory and path not in self.stored.Folders:
                remedies.insert(-1, f"keep data in a volume (data:{mount['target']})")
        if path == "." and path not in self.stored.Folders:
            remedies.insert(0, "mount only the files and folders in it that tasks need")
        kind = HazardKind.NODE if mount.get("read_only") else HazardKind.DATA
        self._add_hazard(kind, name, mount, text, "; or ".join(remedies))

    def _add_hazard(
        self, kind: HazardKind, name: str, mount: Section, text: str, remedy: str
    ) -> None:
        subject = f"service {self.namespace.qualify_service(name)}"
        self.namespace.report.add_hazard(kind, subject, mount.location, text, remedy)

    def _add_note(self, kind: str, path: str, text: str, remedy: str) -> None:
        self.namespace.report.add_note(kind, f"path {_format_path(path)}", text, remedy)

    def _add_copy_note(self, mount: Section, path: str, tree: LocalTree) -> None:
        """Say what becomes of writes to embedded files, by tasks or on the client."""
        remedy = "add `:ro` to confirm, or `:rw` to let tasks write to the node's own files"
        if "read_only" in mount:
            text, remedy = "sent as a copy", "deploy again after each change"
        elif tree.is_directory and mount["target"].endswith(".d"):
            text = (
                "treated as configuration, and sent as a read-only copy (new files are lost with "
                "their task)"
            )
        else:
            text = "treated as configuration, and sent as a read-only copy"
        self._add_note("settings", path, text, remedy)

    def _embed_files(
        self, service: Section, original: Section, mount: Section, path: str, tree: LocalTree
    ) -> list[Section]:
        """Add a bind source's files as configs or secrets; return tmpfs mounts for directories."""
        target = mount["target"]
        nested_targets = [other for other in _list_targets(original) if _contains(target, other)]
        if not tree.is_directory and target in _list_file_targets(original):
            return []
        self._add_copy_note(mount, path, tree)

        def is_shadowed(name: str) -> bool:
            return any(_contains(other, f"{_join(target, name)}/") for other in nested_targets)

        for name, file in tree.files.items():
            if not is_shadowed(name):
                self._add_file(service, mount, _join(path, name), _join(target, name), file)
        if not tree.is_directory:
            return []
        names = [*tree.files, *tree.subdirectories]
        empty_directories = [
            f for f in tree.subdirectories if not any(_contains(f, name) for name in names)
        ]
        # Default to read-only, so that writes fail instead of being lost with the task.
        # Directories like `conf.d` stay writable, because entrypoints generate files there.
        is_read_only = mount.get("read_only", not target.endswith(".d"))
        return [
            Section(
                mount.location,
                type="tmpfs",
                target=_join(target, name),
                read_only=is_read_only,
                tmpfs={"mode": 0o755 if is_read_only else 0},
            )
            for name in ("", *empty_directories)
            if not is_shadowed(name)
        ]

    def _add_file(
        self, service: Section, mount: Section, path: str, target: str, file: LocalFile
    ) -> None:
        kind = "secrets" if is_secret(path, file) else "configs"
        if kind == "secrets":
            text = "treated as a secret, which keeps its value in a rollback"
            self._add_note("secret", path, text, "declare it under `secrets` or `configs`")
        key = f"\0{path}"  # cannot collide with a key from a compose file
        self.contents[key] = file.data or _EMPTY_TEMPLATE
        self.namespace.model[kind][key] = Section(
            mount.location,
            name=derive_name(
                self.namespace.qualify(posixpath.basename(path)), self.namespace.qualify(path)
            ),
            file=key,
            template_driver="" if file.data else "golang",
        )
        # Normalize the mode, so that a checkout with another owner or umask does not cause the
        # tasks to be replaced.
        reference = Section(mount.location, source=key, target=target, mode=file.mode & 0o755)
        if file.is_private:
            uid, _, gid = service.get("user", "").partition(":")
            reference["uid"] = uid if uid.isdecimal() else str(file.uid)
            reference["gid"] = gid if gid.isdecimal() else str(file.gid)
        service[kind] = [*service.get(kind, ()), reference]


def _make_node_mount(mount: Section, source: str, *, create_host_path: bool) -> Section:
    converted = mount.copy()
    converted["source"] = source
    if create_host_path:
        converted["bind"] = Section(
            mount.location, **{"create_host_path": True, **mount.get("bind", {})}
        )
    return converted


def _list_file_targets(service: Section) -> list[str]:
    return [
        posixpath.join(directory, reference.get("target") or reference["source"])
        for kind, directory in (("secrets", "/run/secrets"), ("configs", "/"))
        for reference in service.get(kind, ())
    ]


def _list_targets(service: Section) -> list[str]:
    mounts = [*service.get("volumes", ()), *service.get("tmpfs", ())]
    return [*(mount["target"] for mount in mounts), *_list_file_targets(service)]


def _contains(directory: str, path: str) -> bool:
    return path.startswith(f"{directory}/")


def _join(directory: str, name: str) -> str:
    return posixpath.normpath(posixpath.join(directory, name))


def _to_posix(path: PurePath | str) -> str:
    """Convert an absolute client path, which may be a Windows path, to POSIX form."""
    return posixpath.join("/", PurePath(path).as_posix())


def _to_node_path(path: str) -> str:
    """Return a client's path as a node takes it. A POSIX path stays as it is written."""
    return _to_posix(path) if PurePath(path).drive else path


def _format_path(path: str) -> str:
    return path if path in (".", "..") or path.startswith("../") else f"./{path}"
