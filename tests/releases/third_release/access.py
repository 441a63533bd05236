"""Teams with scopes: access.md, audit.md, roles.md, entitlements.md and scope-images.md."""

from __future__ import annotations

from collections.abc import Sequence

from tests.releases.transcript import Correction, Step

_SHORT_IDS = r"\b[0-9a-f]{12}\b|(?<=\.\d\.)[0-9a-z]{12}\b"
_NODE = {"skep.example.com": "$MANAGER"}
# Nobody logs in at these providers, so they need not run.
_PROVIDERS = {
    "sso.example.com": "localhost/corp",
    "token.actions.githubusercontent.com": "localhost/github",
}


def act_as(user: str) -> str:
    """Return the setup of a shell that has only a user's own Docker configuration."""
    return f"rm /run/skep.sock; unset DOCKER_HOST; export DOCKER_CONFIG=$PWD/{user}"


_ALICE, _BOB, _DANA = act_as("alice"), act_as("bob"), act_as("dana")
_ALICE_ON_WORKER = f"""{_ALICE}
export DOCKER_CERT_PATH=$(docker context inspect -f '{{{{.Storage.TLSPath}}}}')/docker
export DOCKER_HOST=tcp://$WORKER:2376 DOCKER_TLS_VERIFY=1 DOCKER_BUILDKIT=0
"""
_CONTAINER_SPEC = "{{with .Spec.TaskTemplate.ContainerSpec}}{{json .Args}} {{json .Env}}{{end}}"
_SHOW_COMMAND = f"docker service inspect -f '{_CONTAINER_SPEC}' shop_web"

STEPS: Sequence[Step] = (
    Step("cp ../ca.pem .\necho hush > password.txt"),
    Step(("access.md", 1), _PROVIDERS, file="access.yaml"),
    Step(("access.md", 2)),
    Step("""
        skep user create alice
        skep grant add deployer --user alice --scope shop
        skep token create --user alice --one-time > alice.token
    """),
    Step(("access.md", 4), _NODE, setup=_BOB),
    Step(("access.md", 4), {**_NODE, "bob": "alice"}, setup=_ALICE),
    Step(("access.md", 3), lines=slice(1, 2), setup=_ALICE),
    Step(("access.md", 5), file="compose.yaml"),
    Step(("access.md", 6), lines=slice(0, 1), setup=_ALICE),
    Step(("access.md", 6), {"shop": "blog"}, lines=slice(0, 1), setup=f"{_BOB} PORT=8100"),
    Step(
        ("access.md", 6), lines=slice(1, 4), setup=_ALICE,
        output="docker too", varying=_SHORT_IDS, is_sorted=True,
    ),
    Step(("access.md", 7), {"node2": "host1"}, setup=f"{_ALICE}; exec 2>&1", output="docker too"),
    Step(("access.md", 9), lines=slice(1, 3), setup=_ALICE, output="none"),
    Step(("access.md", 10), setup=_BOB),
    Step(("access.md", 10), setup=_ALICE, output="none"),
    Step(("access.md", 11)),
    Step(("audit.md", 1)),
    Step("""
        skep audit --kind rollout --format json
        skep audit --operation ServiceUpdate --format json
        skep audit --verb exec --format json
        skep audit --object $(docker node inspect -f '{{.ID}}' host1) --format '{{.Operation}}'
    """, varying=_SHORT_IDS),
    Step(("dashboard-hosting.md", 2), {"--one-time": "--one-time > dana.token"}),
    Step(("access.md", 4), {**_NODE, "bob": "dana"}, setup=_DANA),
    Step(_SHOW_COMMAND, setup=_ALICE),
    Step(f"""
        {_SHOW_COMMAND}
        docker service ls --format '{{{{.Name}}}} {{{{.Mode}}}} {{{{.Image}}}} {{{{.Ports}}}}'
        docker service inspect -f '{{{{json .Spec.Labels}}}}' blog_web
        docker service inspect -f '{{{{json .Endpoint.Spec}}}}' blog_web
        docker service logs blog_web
        skep service history blog_web
        docker image inspect -f '{{{{json .Config.Env}}}}' web:1
    """, setup=_DANA),
    Step(
        "docker top blog_web.1 | grep -oE 'httpd .*|[(]hidden[)]' | sort -u",
        setup=_DANA, output="docker too",
    ),
    Step(("dashboard-hosting.md", 3), varying=_SHORT_IDS),
    Step("docker service ls", setup=_DANA),
    Step(("access.md", 13)),
    Step("docker service ls", setup=_BOB),
    Step("docker stack rm shop blog"),
    Step(("roles.md", 1), file="access.yaml"),
    Step(("roles.md", 2)),
    Step("skep access apply access.json\ntr -d ' \\n' < access.json"),
    Step(("entitlements.md", 1), file="access.yaml"),
    Step("""
        mkdir srv
        sed -i "s|/srv/web|$PWD/srv|" access.yaml
        skep access apply access.yaml
    """),
    Step(("entitlements.md", 3), {"/srv/web": "$PWD/srv"}, setup=_ALICE_ON_WORKER),
    Step(("entitlements.md", 4), setup=_ALICE),
    Step("""
        replicas web-shop 2/2
        docker service inspect -f '{{json .Spec.Labels}}' web-shop
        docker service ps --format '{{.Name}} {{.Node}}' web-shop
        skep scope ls --format json
    """, varying=r"/tmp/[^\"]*"),
    Step("""
        echo "scopes: {shop: {images: ['$REGISTRY/shop/*']}}" > access.yaml
        echo 'grants: [{user: alice, role: deployer, scope: shop}]' >> access.yaml
        docker service rm web-shop
        skep access apply access.yaml
        mkdir api
        printf 'FROM busybox\\nRUN echo built >/f\\nCMD ["cat", "/f"]\\n' > api/Dockerfile
    """),
    Step(
        ("scope-images.md", 1), {"registry.example.com": "$REGISTRY"},
        setup=f"{_ALICE_ON_WORKER}cd api",
    ),
    Step("""
        docker run --rm shop-api:1
        docker images --format '{{.Repository}}:{{.Tag}}' | grep api
    """, setup=_ALICE_ON_WORKER, output="docker too", is_sorted=True),
    Step("skep audit --user alice --kind image --kind build --kind volume", varying=_SHORT_IDS),
)  # fmt: skip

_DETAILS = "the details of a write in `skep audit`"
_OBJECT = "the `Object` of an audit record"
_HIDDEN = "a user without `reveal` or `logs`"
_WEB = "service shop_web shop succeeded image=busybox:latest replicas=2"
CORRECTIONS: Sequence[Correction] = (
    Correction(_DETAILS, "Login method=token", "Login method=token changed=['-credential alice']"),
    Correction(
        _DETAILS,
        f"create {_WEB}",
        f"create {_WEB} references_added=[network:shop_default port:8000/tcp secret:shop_password]"
        " revision=1",
    ),
    Correction(
        _DETAILS,
        f"update {_WEB}",
        f"update {_WEB} changed=[TaskTemplate.ContainerSpec.Env.VERSION] revision=2",
    ),
    Correction(_OBJECT, "update node ID", "update node host1", count=2),
    Correction(_OBJECT, "NodeUpdate ID", "NodeUpdate host1"),
    Correction(_HIDDEN, '["PATH=/bin","IMAGE=web:1"]', '["PATH=(hidden)","IMAGE=(hidden)"]'),
    Correction(_HIDDEN, "sort -u\n    httpd -f -h /tmp", "sort -u\n    (hidden)"),
)
