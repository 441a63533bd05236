"""The flags of plans, deploys and rollbacks, and the options that they become."""

from __future__ import annotations

import argparse
import re
from pathlib import Path
from typing import Any, Final

from skep.api.labels.table.rollouts import AUTO_ROLLBACK
from skep.api.types.deploys.stacks import DEFAULT_DEADLINE_NS, MAX_MESSAGE_LENGTH
from skep.client.command import UsageError
from skep.client.commands.project.environments import (
    add_data_flag,
    find_data_source,
    find_environments,
    select_environment,
)
from skep.client.commands.stacks.files import (
    add_defaults_flag,
    add_file_arguments,
    read_project_options,
)
from skep.client.connection.api_client import ApiClient
from skep.client.connection.resolve import choose_context, resolve_endpoint
from skep.client.deploy.options import (
    DeployOptions,
    ImageOptions,
    ImageSource,
    RollbackOptions,
    WaitOptions,
)
from skep.client.docker_config import get_config_dir
from skep.client.output.formats import add_format_flags
from skep.client.waiting import add_detach_flag, add_timeout_flag, parse_seconds

_FLAGS_SINCE_0_4: Final = ("message", "commit", "replace", "skip_canary", "now")
_HAZARD_NAME: Final = re.compile(r"[a-z]+:[ -~]+:[0-9a-f]+")


def add_stack_argument(parser: argparse.ArgumentParser) -> None:
    """Add the argument that names a stack. A daily verb has --stack instead."""
    if not parser.get_default("is_daily_verb"):
        parser.add_argument("stack", metavar="STACK", help="name of the stack")


def add_plan_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of a plan."""
    _add_spec_arguments(parser)
    parser.add_argument(
        "--detailed-exitcode", action="store_true", help="exit with 7 if there are changes"
    )
    parser.add_argument(
        "--fail-on-hazards",
        action="store_true",
        help="exit with 1 if there is a blocking hazard that --accept does not name",
    )
    add_format_flags(parser, quiet_help="print only the plan's id, for `deploy --plan`")


def add_deploy_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of a deploy."""
    _add_spec_arguments(parser)
    parser.add_argument(
        "--plan", metavar="ID", help="deploy only if the changes still match this plan"
    )
    _add_progress_arguments(parser)
    add_stable_flag(parser)


def add_rollback_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of a rollback."""
    add_stack_argument(parser)
    parser.add_argument(
        "--to", type=int, metavar="REVISION", help="a revision number from `skep stack history`"
    )
    parser.add_argument(
        "--dry-run", action="store_true", help="show the hazards and changes, and change nothing"
    )
    parser.add_argument(
        "--now",
        action="store_true",
        help="replace all tasks at once, without waiting for delays or open streams",
    )
    add_secret_flags(parser)
    _add_show_values_flag(parser)
    _add_accept_flag(parser)
    _add_progress_arguments(parser)


def _add_progress_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "-m",
        "--message",
        type=_parse_text,
        default="",
        metavar="TEXT",
        help=f"a note for `skep stack history`, of at most {MAX_MESSAGE_LENGTH} characters",
    )
    parser.add_argument(
        "--deadline",
        type=parse_seconds,
        default=DEFAULT_DEADLINE_NS / 1e9,
        metavar="DURATION",
        help="roll back after this long without progress (default: 10m)",
    )
    add_detach_flag(parser, "do not wait for the result")
    add_wait_flags(parser)
    add_format_flags(parser, quiet_help="print only hazards, warnings and failures")


def _add_spec_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the flags that a plan and a deploy share."""
    add_file_arguments(parser)
    add_data_flag(parser)
    parser.add_argument(
        "--prune",
        action="store_true",
        help="after a successful deploy, remove the objects that are no longer in the file",
    )
    parser.add_argument(
        "--resolve-image",
        choices=("always", "changed", "never"),
        default="always",
        help="when to ask the registry for an image's digest (default: always)",
    )
    parser.add_argument(
        "--with-registry-auth",
        action="store_true",
        help="use the credentials of `docker login`, and send them to the nodes",
    )
    add_defaults_flag(
        parser,
        "switch the stack to the defaults of this level (default: a new stack gets the "
        "cluster's compatibility level, and an existing stack keeps its own)",
    )
    _add_build_flags(parser)
    add_secret_flags(parser)
    _add_show_values_flag(parser)
    parser.add_argument(
        "--all-notes",
        action="store_true",
        help="print all of Skep's guesses, and the differences from Compose",
    )
    _add_hotfix_flags(parser)
    _add_accept_flag(parser)
    parser.add_argument(
        "--commit",
        type=_parse_text,
        help='the commit to record, or "" for none (default: HEAD of the compose file\'s checkout)',
    )
    parser.add_argument(
        "--markdown",
        type=Path,
        metavar="FILE",
        help="also write the result, addresses and changes as a comment for a pull request",
    )


def _add_build_flags(parser: argparse.ArgumentParser) -> None:
    group = parser.add_mutually_exclusive_group()
    for flag, value, text in (
        ("--build", True, "use `build` even if a registry has the service's `image`"),
        ("--no-build", False, "build nothing; services keep their built images"),
    ):
        group.add_argument(flag, dest="build", action="store_const", const=value, help=text)
    parser.add_argument(
        "--pull", action="store_true", help="build again, with the newest base images"
    )
    parser.add_argument("--no-cache", action="store_true", help="build again, without the cache")
    parser.add_argument(
        "--from",
        dest="promote_from",
        metavar="ENV",
        help="use the images that this environment or stack runs",
    )


def add_secret_flags(parser: argparse.ArgumentParser) -> None:
    """Add --keep-secrets and --restore-secrets, which set `restore_secrets`."""
    group = parser.add_mutually_exclusive_group()
    for flag, value, text in (
        ("--keep-secrets", False, "do not restore any secret to an earlier value"),
        ("--restore-secrets", True, "also restore secret values that rotations have replaced"),
    ):
        group.add_argument(
            flag, dest="restore_secrets", action="store_const", const=value, help=text
        )


def _add_show_values_flag(parser: argparse.ArgumentParser) -> None:
    """Add --show-values."""
    parser.add_argument(
        "--show-values",
        action="store_true",
        help="also print variables, commands and other private values (never secrets)",
    )


def _add_hotfix_flags(parser: argparse.ArgumentParser) -> None:
    """Add --replace, --queue and --skip-canary."""
    group = parser.add_mutually_exclusive_group()
    group.add_argument(
        "--replace",
        action="store_true",
        help="supersede a deploy in progress, once its running jobs have ended",
    )
    group.add_argument(
        "--queue", action="store_true", help="wait until a deploy in progress has ended"
    )
    parser.add_argument(
        "--skip-canary",
        action="store_true",
        help="skip the services' canary and blue-green rollouts in this deploy",
    )


def _add_accept_flag(parser: argparse.ArgumentParser) -> None:
    """Add --accept."""
    parser.add_argument(
        "--accept",
        action="append",
        type=_parse_hazard_name,
        default=[],
        metavar="HAZARD",
        help="go on despite a blocking hazard, such as data:db:3f2a1c (repeatable)",
    )


def _parse_hazard_name(text: str) -> str:
    if not _HAZARD_NAME.fullmatch(text):
        raise argparse.ArgumentTypeError(
            "give the whole name that the plan or the refused deploy prints, as in data:db:3f2a1c"
        )
    return text


def _parse_text(text: str) -> str:
    try:
        text.encode()
    except UnicodeEncodeError:
        raise argparse.ArgumentTypeError("it is not valid UTF-8") from None
    return text.strip()


def add_wait_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags that end a wait early."""
    parser.add_argument(
        "--until-paused",
        action="store_true",
        help="also succeed once all remaining rollouts are waiting for promotion",
    )
    add_timeout_flag(parser)


def add_stable_flag(parser: argparse.ArgumentParser) -> None:
    """Add the flag that extends a wait over the watch period."""
    parser.add_argument(
        "--until-stable",
        action="store_true",
        help=f"also wait for the watch period of {AUTO_ROLLBACK}, and fail unless it passes",
    )


def read_wait_options(args: argparse.Namespace) -> WaitOptions:
    """Return the options of a wait; those that the command lacks keep their defaults."""
    return WaitOptions(
        **{name: getattr(args, name) for name in WaitOptions.__struct_fields__ if name in args}
    )


def read_deploy_options(api: ApiClient, args: argparse.Namespace) -> DeployOptions:
    """Return the options of a plan or a deploy. Errors: SkepError."""
    if args.build is False and (args.pull or args.no_cache):
        raise UsageError("--pull and --no-cache are for builds, so --no-build excludes them")
    project = read_project_options(args)
    images = ImageOptions(
        docker_config_dir=get_config_dir(args),
        resolve_image=args.resolve_image,
        with_registry_auth=args.with_registry_auth,
        build=args.build,
        pull=args.pull,
        no_cache=args.no_cache,
        source=None if args.promote_from is None else _find_image_source(api, args),
    )
    return DeployOptions(
        **_read_change_options(args),
        project=project,
        images=images,
        defaults=args.defaults,
        data_source=find_data_source(args),
        commit=args.commit,
        prune=args.prune,
        replace=args.replace,
        queue=args.queue,
        skip_canary=args.skip_canary,
        all_notes=args.all_notes,
        plan_id=getattr(args, "plan", None) or "",
        fail_on_hazards=getattr(args, "fail_on_hazards", False),
    )


def read_rollback_options(args: argparse.Namespace) -> RollbackOptions:
    """Return the options of a rollback. Errors: UsageError."""
    if args.to is not None and args.to < 1:
        raise UsageError("--to needs a revision number: they count from 1")
    return RollbackOptions(
        **_read_change_options(args),
        stack=args.stack,
        to=args.to or 0,
        now=args.now,
        dry_run=args.dry_run,
    )


def _read_change_options(args: argparse.Namespace) -> dict[str, Any]:
    given = (name for name in _FLAGS_SINCE_0_4 if getattr(args, name, None))
    return {
        "wait": read_wait_options(args),
        "accept": args.accept,
        "restore_secrets": args.restore_secrets,
        "show_values": args.show_values,
        "message": getattr(args, "message", ""),
        "deadline_ns": round(getattr(args, "deadline", 0) * 1e9),
        "flags_since_0_4": [f"--{name.replace('_', '-')}" for name in given],
    }


def _find_image_source(api: ApiClient, args: argparse.Namespace) -> ImageSource:
    from skep.client.deploy.promotion import refuse_on_error  # noqa: PLC0415 - slow to import

    if not args.promote_from:  # an unset shell variable must not start a build
        raise UsageError("--from needs the name of an environment or a stack")
    if args.build or args.no_cache:
        raise UsageError("--from takes finished images, so it excludes --build and --no-cache")
    target, source = select_environment(args), find_environments(args).find(args.promote_from)
    stack = source.stack if source else args.promote_from
    # A source without a context is where `--env SOURCE` would deploy it: on the connection
    # that the user has chosen, and not on the one that only the target declares.
    if (
        source
        and target
        and source.context != target.context
        and (source.context or args.context == target.context)
    ):
        flags = argparse.Namespace(**vars(args) | {"context": source.context, "host": None})
        with refuse_on_error(stack, source.context):
            if (endpoint := resolve_endpoint(flags)) != api.endpoint:
                return ImageSource(stack=stack, endpoint=endpoint, context=choose_context(flags))
    return ImageSource(stack=stack)
