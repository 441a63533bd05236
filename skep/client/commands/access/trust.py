"""`skep trust`: set, show and remove the policy for signed images, and verify an image."""

from __future__ import annotations

import argparse
from collections.abc import Iterator

from skep.api.types.distribution.trust import ImageVerdict, Signer, TrustPolicy, TrustPolicyResponse
from skep.client.command import Command
from skep.client.connection.api_client import connect
from skep.client.credentials import find_registry_auth
from skep.client.docker_config import get_config_dir
from skep.client.exit_codes import ExitCode
from skep.client.output.formats import add_format_flags, print_object
from skep.client.output.tables import format_table
from skep.client.output.terminal import print_lines, print_warnings

_PATH = "/cluster/trust"


def _add_apply_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", metavar="FILE", help="the policy in YAML or JSON; - for stdin")
    parser.add_argument(
        "--dry-run",
        action="store_true",
        help="only check the policy and the running services; exit with 1 if there are warnings",
    )


def _apply(args: argparse.Namespace) -> int:
    from skep.client.policy_file import read_policy_file  # noqa: PLC0415 - slow to import

    policy, query = read_policy_file(args.file, TrustPolicy), {"dry-run": int(args.dry_run)}
    response = connect(args).post(_PATH, TrustPolicyResponse, body=policy, query=query)
    print_warnings(response.Warnings)
    change = "would change" if args.dry_run else "is applied"
    print_lines([f"the trust policy {change if response.IsChanged else 'is unchanged'}"])
    return ExitCode.FAILED if args.dry_run and response.Warnings else ExitCode.OK


def _show(args: argparse.Namespace) -> None:
    policy = connect(args).get(_PATH, TrustPolicy)
    signers = {signer.Name: f"{signer.Name} ({_get_kind(signer)})" for signer in policy.Signers}
    rows = [
        (pattern, rule.Mode.value, ", ".join(signers[name] for name in rule.Signers) or "-")
        for rule in policy.Rules
        for pattern in rule.Repositories
    ]
    print_object(args, policy, format_table([("REPOSITORIES", "MODE", "SIGNERS"), *rows]))


def _get_kind(signer: Signer) -> str:
    return "cosign" if signer.Cosign else "keyless" if signer.Keyless else "notation"


def _add_verify_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("image", metavar="IMAGE", help="an image in a registry")
    add_format_flags(parser)


def _verify(args: argparse.Namespace) -> int:
    auth = find_registry_auth(get_config_dir(args), args.image)
    verdict = connect(args).get(
        f"{_PATH}/verdict",
        ImageVerdict,
        query={"image": args.image},
        headers={"X-Registry-Auth": auth} if auth else {},
    )
    print_object(args, verdict, format_table([row for row in _explain(verdict) if row[1]]))
    return ExitCode.FAILED if verdict.Problem else ExitCode.OK


def _explain(verdict: ImageVerdict) -> Iterator[tuple[str, str]]:
    yield "Repository:", verdict.Repository
    yield "Rule:", f"{verdict.Rule} ({verdict.Mode})" if verdict.Rule else "none"
    yield "Signers:", ", ".join(verdict.Signers)
    yield "Digest:", verdict.Digest
    yield "Signed by:", verdict.SignedBy
    yield "Identity:", verdict.Identity
    yield "Problem:", verdict.Problem
    if verdict.Problem:
        yield "Verdict:", "allowed, with a warning" if verdict.IsAllowed else "refused"
    else:
        yield "Verdict:", "allowed" if verdict.SignedBy else "allowed without a signature"


def _remove(args: argparse.Namespace) -> None:
    connect(args).call("DELETE", _PATH)
    print_lines(["the trust policy is removed"])


APPLY = Command(
    description="Replace the swarm's trust policy, which maps repositories to the signers of their "
    "images. Paths of keys and certificates are relative to the file.\n\n"
    "Running tasks are not stopped. A warning names each service whose image the policy does not "
    "accept.",
    examples=("skep trust apply --dry-run trust.yaml", "skep trust apply trust.yaml"),
    add_arguments=_add_apply_arguments,
    run=_apply,
)
SHOW = Command(
    description="Show the rules of the trust policy. `--format json` includes the keys, in the "
    "form that `skep trust apply` reads.",
    examples=("skep trust show", "skep trust show --format json > trust.json"),
    add_arguments=add_format_flags,
    run=_show,
)
VERIFY = Command(
    description="Verify an image as the managers do for a new service, with the credentials of "
    "`docker login`. Exit with 1 if its rule requires a signature, and none is accepted.",
    examples=("skep trust verify registry.example.com/shop/web:1.4",),
    add_arguments=_add_verify_arguments,
    run=_verify,
)
RM = Command(
    description="Remove the swarm's trust policy, so that any image can run.",
    examples=("skep trust rm",),
    run=_remove,
)
