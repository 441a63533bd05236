#!/usr/bin/env bash
# Create an image from busybox-static, run a container of it, and print its output.
#   demonstration.sh SOCKET
set -euo pipefail
cd "$(dirname "$0")/.."

socket=$1
image=skep-demo:latest
script='echo "Hello from container $(hostname), kernel $(uname -r)"
echo "processes here: $(ps | tail -n +2 | wc -l); address: $(hostname -i 2>/dev/null || echo none)"'

with_docker() {
    local docker=$1
    export DOCKER_HOST=unix://$socket
    echo '$ tar -c busybox... | docker import -c "CMD [\"sh\"]" - '"$image"
    packaging/demo_rootfs.sh | "$docker" import -c 'CMD ["sh"]' - "$image"
    echo "\$ docker run --rm $image sh -c '...'"
    "$docker" run --rm "$image" sh -c "$script"
}

with_curl() { # the same steps by plain HTTP
    local api=(curl -sf --unix-socket "$socket") body id
    packaging/demo_rootfs.sh | "${api[@]}" -X POST -H 'Content-Type: application/x-tar' -T - \
        "http://skep/images/create?fromSrc=-&repo=${image%:*}&tag=${image#*:}"
    body=$(.venv/bin/python -c 'import json, sys; print(json.dumps(
        {"Image": sys.argv[1], "Cmd": ["sh", "-c", sys.argv[2]], "Tty": True}))' "$image" "$script")
    id=$("${api[@]}" -X POST -H 'Content-Type: application/json' -d "$body" \
        http://skep/containers/create | sed 's/.*"Id":"\([0-9a-f]*\)".*/\1/')
    "${api[@]}" -X POST "http://skep/containers/$id/start"
    "${api[@]}" -X POST "http://skep/containers/$id/wait" >/dev/null
    "${api[@]}" "http://skep/containers/$id/logs?stdout=1"
    "${api[@]}" -X DELETE "http://skep/containers/$id"
}

if docker=$(packaging/docker_cli.sh); then
    with_docker "$docker"
else
    echo "There is no docker command here; using curl instead."
    with_curl
    docker=docker
fi

cat <<END

The node is up on $socket. To point your docker command at it:
  $docker context create skep --docker host=unix://$socket
  $docker context use skep
or for one command:
  $docker -H unix://$socket run --rm -it ${image%:*} sh
To stop it: make down
END
