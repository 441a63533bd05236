"""The part of `skep stack rm` for a preview, which the managers remove with its volumes."""

from __future__ import annotations

from http import HTTPStatus

from skep.api.types.deploys.environments import PreviewRemoval
from skep.api.types.deploys.stacks import StackSettings, StackStatus
from skep.client.connection.api_client import ApiClient, ErrorResponse, api_path
from skep.client.connection.objects import fetch_if_allowed
from skep.client.output.progress import Progress
from skep.client.output.terminal import print_error, print_lines


def is_preview(api: ApiClient, stack: str) -> bool:
    """Return whether a stack is a preview that the user may inspect."""
    settings = fetch_if_allowed(api, api_path("stacks", stack, "settings"), StackSettings)
    return bool(settings and settings.Environment and settings.Environment.is_preview)


def start_preview_removal(api: ApiClient, stack: str) -> None:
    """Ask the managers to remove a preview."""
    try:
        api.call("DELETE", api_path("stacks", stack, "preview"))
    except ErrorResponse as error:
        if error.http_status != HTTPStatus.NOT_FOUND:  # it has expired a moment ago
            raise
    print_lines([f"Removing preview {stack}, with the volumes that it created"])


def poll_preview_removal(api: ApiClient, stack: str, progress: Progress) -> bool:
    """Show a removal's progress, or what it has left; return whether it has ended."""
    removal = api.get(api_path("stacks", stack, "removal"), PreviewRemoval)
    if removal.Waiting:
        progress.update(f"Waiting for {stack}: {removal.Waiting}")
        return False
    progress.update()
    progress.log(*(f"Keeping {name}, which is external or in use" for name in removal.Objects))
    for node in removal.Nodes:
        progress.warn(f"node {node} was down: it deletes its part of {stack} when it returns")
    progress.log(f"Removed preview {stack}")
    return True


def suggest_stacks(api: ApiClient, name: str) -> None:
    """Name the stacks that run an environment, whose name the user has given as a stack's."""
    for stack in fetch_if_allowed(api, "/stacks", list[StackStatus]) or ():
        if stack.Environment and stack.Environment.Name == name and stack.Name != name:
            print_error(f"{name} is an environment: did you mean `skep stack rm {stack.Name}`?")
