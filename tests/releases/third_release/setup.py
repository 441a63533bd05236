"""First steps and policy files: README.md, cluster-setup.md, providers.md and signed-images.md."""

from __future__ import annotations

from collections.abc import Sequence

from tests.releases.transcript import CREATE, REMOVE_SERVICES, Step

_UNSIGNED = {"registry.example.com/shop/web": "$REGISTRY/base"}
_JOIN = {
    "SWMTKN-1-...": "$(docker -H $MANAGER_URL swarm join-token -q worker)",
    "10.0.0.1": "$MANAGER",
}


def _apply_providers(number: int, issuer: str) -> Sequence[Step]:
    """Apply a policy, and print it as stored. Nobody logs in, so the provider need not run."""
    return (
        Step(("providers.md", number), {f"//{issuer}": "//localhost"}, file="access.yaml"),
        Step("skep access apply access.yaml\napi /cluster/access"),
    )


def _apply_trust(number: int) -> Sequence[Step]:
    return (
        Step(("signed-images.md", number), file="trust.yaml"),
        Step("skep trust apply trust.yaml"),
    )


STEPS: Sequence[Step] = (
    Step(("README.md", 2), {"-it skep-demo sh": "skep-demo true"}, lines=slice(1, 2)),
    Step(("README.md", 1), lines=slice(2, 6), output="none"),
    Step("await 'curl -fs http://127.0.0.1:8080/image | grep web:2'"),
    Step(("README.md", 1), {"10.199.0.11": "127.0.0.1"}, lines=slice(6, 7)),
    Step(("README.md", 1), lines=slice(7, 8), output="none"),
    REMOVE_SERVICES,
    Step("docker network create -d overlay edge"),
    Step(("proxies.md", 2), {"--replicas 3": "--replicas 0"}),
    Step("docker service inspect -f '{{json .Spec.Labels}}' web"),
    REMOVE_SERVICES,
    *_apply_providers(1, "sso.example.com"),
    *_apply_providers(3, "token.actions.githubusercontent.com"),
    *_apply_providers(5, "gitlab.com"),
    *_apply_providers(7, "sso.example.com"),
    *_apply_providers(8, "example.okta.com"),
    *_apply_providers(9, "login.microsoftonline.com"),
    Step("skep access rm"),
    Step("""
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90 \\
            -subj /C=US/ST=WA/O=Notary/CN=shop -keyout shop.key -out shop.crt
        openssl pkey -in shop.key -pubout -out cosign.pub
    """),
    *_apply_trust(12),
    *_apply_trust(8),
    *_apply_trust(6),
    # Without cosign there is no signed image, so these blocks show the refusals.
    Step(("signed-images.md", 2), file="trust.yaml"),
    Step('sed -i "s|registry.example.com/shop/\\*|$REGISTRY/base|" trust.yaml'),
    Step(("signed-images.md", 3), {**_UNSIGNED, "--name web": "-d --name shop"}),
    Step(f"{CREATE} --name web --replicas 0 web:1"),
    Step(("signed-images.md", 4), {**_UNSIGNED, "update ": "update -d ", ":2": ":1"}),
    Step("docker service ls --format '{{.Name}} {{.Image}}'"),
    Step("docker swarm leave --force", host=1),
    Step("docker swarm leave --force"),
    Step(("cluster-setup.md", 2), {"10.0.0.1": "$OWN"}),
    Step(("cluster-setup.md", 3), _JOIN, host=1),
    Step("""await "docker node inspect -f '{{.Status.State}}' host1 | grep ready" """),
    Step(("cluster-setup.md", 4), output="none"),
)
