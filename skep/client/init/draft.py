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

from skep.api.errors import SkepError
from skep.api.types.stack_builds import BuildSettings
from skep.client.builds.core.outline import read_outline
from skep.client.compose.core.report import ComposeError, Location
from skep.client.compose.core.values import Section
from skep.client.compose.files import Files, detect_encoding
from skep.client.compose.load import MergedProject
from skep.client.init.core.health_checks import BaseImage
from skep.client.init.core.proposals import Proposal, is_extended, list_proposals
from skep.client.init.core.yaml_edits import Document, format_flow, merge


@dataclass(frozen=True, slots=True)
class Draft:
    """A file's text without and with the proposals. `data` is `after` in the file's encoding."""

    proposals: list[Proposal]
    before: str
    after: str
    data: bytes


def make_draft(project: MergedProject, path: str, domain: str, skipped: Collection[str]) -> Draft:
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

    def fit(proposal: Proposal) -> Proposal:
        # The base file must stay valid without the files that follow it.
        if not is_overlay and not document.has_key(proposal.kind, proposal.name):
            cause = "another file defines it"
        elif is_extended(model, proposal) or not document.may_add(proposal.additions):
            cause = "its keys are shared by an anchor or `extends`, or have a tag"
        else:
            return proposal
        reason = f"{cause}, so add this yourself: {format_flow(proposal.keys)[1:-1]}"
        return replace(proposal, reason=reason, keys={})

    def is_accepted(proposal: Proposal) -> bool:
        return proposal.topic not in skipped and bool(fit(proposal).keys)

    images = {name: _find_image(service, files) for name, service in model["services"].items()}
    wanted = (
        p for p in list_proposals(model, images, domain, is_accepted) if p.topic not in skipped
    )
    proposals = [fit(proposal) if proposal.keys else proposal for proposal in wanted]
    after = document.add(reduce(merge, (p.additions for p in proposals if p.keys), {}))
    return Draft(proposals, before, after, (marked.removesuffix(before) + after).encode(encoding))


def _find_image(service: Section, files: Files) -> BaseImage:
    if not isinstance(build := service.get("build"), Section):
        return BaseImage(service.get("image", ""))
    path = Path(build.get("context", build["directory"]), build.get("dockerfile") or "Dockerfile")
    try:
        text = build.get("dockerfile_inline") or files.read_text(str(path), build.location)
    except ComposeError:  # a remote context; a deploy reports a missing file
        return BaseImage()
    args = {name: value for name, value in build.get("args", {}).items() if value is not None}
    settings = BuildSettings(Target=build.get("target", ""), Args=args)
    program = read_outline(text.encode(errors="replace"), settings).program
    command = (*program.entrypoint, *program.command)
    return BaseImage(program.base_image, program.has_health_check, command)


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
