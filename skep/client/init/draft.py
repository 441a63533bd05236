"""Read a project, and add the proposed keys to one of its files."""

from __future__ import annotations

import os
import shutil
import sys
import tempfile
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import reduce
from pathlib import Path

from skep.api.effective_config import compute_effective_config
from skep.api.errors import SkepError
from skep.api.mount_targets import is_system_path
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.containers import HealthConfig
from skep.api.types.deploys.stack_builds import BuildSettings
from skep.api.types.deploys.stacks import StackProject
from skep.client.builds.core.outline import Program, read_outline
from skep.client.compose.core.binds import BindConverter, iterate_local_binds
from skep.client.compose.core.namespace import Namespace
from skep.client.compose.core.report import ComposeError, Dialect, Location, Report
from skep.client.compose.core.values import Section
from skep.client.compose.files import Files, detect_encoding
from skep.client.compose.load import MergedProject
from skep.client.compose.local_trees import read_tree
from skep.client.core.environments import Environments
from skep.client.init.core.proposal import Proposal, ServiceImage, Topic, get_labels
from skep.client.init.core.proposals import is_extended, list_proposals
from skep.client.init.core.yaml_edits import Document, format_flow, merge


@dataclass(frozen=True, slots=True)
class Draft:
    """A file's text without and with the proposals. `data` is `after` in the file's encoding."""

    proposals: list[Proposal]
    before: str
    after: str
    data: bytes


def make_draft(
    project: MergedProject,
    environments: Environments,
    path: str,
    domain: str,
    skipped: Collection[str],
) -> Draft:
    """Return a file of the project with the proposals that it can take. Errors: SkepError."""
    model, files = project.model, project.files
    data = files.read_bytes(path, Location(""))
    encoding = detect_encoding(data)
    marked = data.decode(encoding)
    before = marked.lstrip("\ufeff")
    document = Document(before, files.describe(path))

    is_overlay = path == project.paths[-1] or (
        project.selection is not None and path in project.selection.sources.overlays
    )

    inherited = _list_inherited_topics(project, environments, path)

    def fit(proposal: Proposal) -> Proposal:
        if not proposal.keys:
            return proposal
        if proposal.topic in inherited:
            lack = "no backup covers it" if proposal.topic is Topic.BACKUPS else "no host name"
            reason = (
                f"{lack}, since other environments would inherit it; give the environment its own "
                "`overlay`, and repeat this with `--env NAME`"
            )
            return replace(proposal, reason=reason, keys={})
        # The base file must stay valid without the files that follow it.
        if not is_overlay and not document.has_key(proposal.kind, proposal.name):
            cause = "another file defines it"
        elif is_extended(model, proposal) or not document.may_add(proposal.additions):
            cause = "its keys are shared by an anchor or `extends`, or have a tag"
        else:
            return proposal
        lack = "no backup covers it: " if proposal.topic is Topic.BACKUPS else ""
        reason = f"{lack}{cause}, so add this yourself: {format_flow(proposal.keys)[1:-1]}"
        return replace(proposal, reason=reason, keys={})

    def is_accepted(proposal: Proposal) -> bool:
        return proposal.topic not in skipped and bool(fit(proposal).keys)

    images = {name: _find_image(service, files) for name, service in model["services"].items()}
    wanted = list_proposals(model, images, _list_folders(project), domain, is_accepted)
    proposals = [fit(proposal) for proposal in wanted if proposal.topic not in skipped]
    after = document.add(reduce(merge, (p.additions for p in proposals if p.keys), {}))
    return Draft(proposals, before, after, (marked.removesuffix(before) + after).encode(encoding))


def _list_inherited_topics(
    project: MergedProject, environments: Environments, path: str
) -> set[Topic]:
    """Return the topics whose keys in this file would reach environments that must not have them.

    A host name belongs to one stack. Previews drop backups, while other environments refuse them.
    """
    selection = project.selection
    if selection is not None and path in selection.sources.overlays:
        return {Topic.HTTP} if selection.sources.environment.has_pattern else set()
    main_stack = selection.declarations.project_name if selection else project.name
    others = [e for e in environments.declared if e.stack != main_stack]
    topics = {Topic.HTTP} if others else set()
    return topics | {Topic.BACKUPS} if any(not e.ttl_ns for e in others) else topics


def _list_folders(project: MergedProject) -> list[str]:
    """Return the sources of the bind mounts that may hold data, as a deploy would judge them."""
    model, directory = project.model, Path(project.paths[0]).parent
    trees = {mount["source"]: read_tree(mount["source"]) for mount in iterate_local_binds(model)}
    namespace = Namespace(project.name, model, Report(Dialect.COMPOSE))
    binds = BindConverter(namespace, directory, StackProject(), trees, (), {})
    folders = []
    for mount in (m for s in model["services"].values() for m in s.get("volumes", ())):
        if mount.get("origin") == "project":
            folders += [project.files.describe(mount["source"])] if binds.is_writable(mount) else []
        elif mount["type"] == "bind" and not mount.get("read_only"):
            folders += [] if is_system_path(mount["source"]) else [mount["source"]]
    return [*dict.fromkeys(folders)]


def _find_image(service: Section, files: Files) -> ServiceImage:
    """Return a service's image. Without a cluster, only a Dockerfile tells of its settings."""
    build, check = service.get("build"), service.get("healthcheck", {})
    program = _read_program(build, files) if isinstance(build, Section) else None
    container = ContainerSpec(
        Command=[*service.get("entrypoint", ())],
        Args=[*service.get("command", ())],
        Healthcheck=HealthConfig(Test=["NONE"] if check.get("disable") else check.get("test", [])),
    )
    image = program.describe() if program else None
    config = compute_effective_config(container, get_labels(service), image)
    return ServiceImage(program.base_image if program else service.get("image", ""), config)


def _read_program(build: Section, files: Files) -> Program:
    path = Path(build.get("context", build["directory"]), build.get("dockerfile") or "Dockerfile")
    try:
        text = build.get("dockerfile_inline") or files.read_text(str(path), build.location)
    except ComposeError:  # a remote context; a deploy reports a missing file
        return Program()
    args = {name: value for name, value in build.get("args", {}).items() if value is not None}
    settings = BuildSettings(Target=build.get("target", ""), Args=args)
    return read_outline(text.encode(errors="replace"), settings).program


def save(path: str, data: bytes) -> None:
    """Replace a file atomically, and keep its mode, owner and symlinks. Errors: SkepError."""
    target = Path(path).resolve()
    try:
        with tempfile.TemporaryDirectory(dir=target.parent, prefix=".skep-") as folder:
            temporary = Path(folder, target.name)
            with temporary.open("wb") as file:
                file.write(data)
                file.flush()
                os.fsync(file.fileno())
            shutil.copymode(target, temporary)
            if sys.platform != "win32":
                with suppress(PermissionError):
                    os.chown(temporary, target.stat().st_uid, target.stat().st_gid)
            temporary.replace(target)
    except OSError as error:
        raise SkepError(f"cannot write {path}: {error.strerror}") from error
