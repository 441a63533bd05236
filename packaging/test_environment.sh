#!/usr/bin/env bash
# Install what the tests need; quick when nothing changed. An installation that fails is an error.
# Programs that this machine has no source for are named, and listed in build/left-out: only their
# tests may be skipped.
set -euo pipefail
cd "$(dirname "$0")/.."

left_out=()
leave_out() { # leave_out REASON PROGRAM...
    echo "Leaving out the tests of ${*:2}: $1." >&2
    left_out+=("${@:2}")
}

packaging/system_packages.sh test
packaging/environment.sh dev
packaging/client_programs.sh system_python
packaging/site_tools.sh
if command -v npm >/dev/null || [ "$(id -u)" -eq 0 ]; then packaging/dashboard_tools.sh files; fi
if grep -qsx ID=debian /etc/os-release; then
    packaging/docker_plugins.sh >/dev/null
    packaging/other_builders.sh docker-26.1
    packaging/client_programs.sh patroni mariadb faketime
else
    leave_out "they come from Debian's archive" buildx dockerd patroni mariadb faketime
    command -v chromium >/dev/null || leave_out "it is not on PATH" chromium
fi

needs_micromamba=()
for part in traefik vault postgresql postgresql17 locale redis gunicorn rclone restic cosign actionlint helm notation csi plugins oidc; do
    status=0
    packaging/client_programs.sh "$part" || status=$?
    case $status in
        0) ;;
        69) needs_micromamba+=("$part") ;;
        *)
            echo "The installation of $part failed." >&2
            exit "$status"
            ;;
    esac
done
[ ${#needs_micromamba[@]} -eq 0 ] ||
    leave_out "they come from conda-forge, so put micromamba on PATH" "${needs_micromamba[@]}"

# Otherwise each worker of the first run would compile all tests. The run reports their errors.
if ! compgen -G 'tests/packaging/__pycache__/test_suite.*-pytest-*.pyc' >/dev/null; then
    PYTHONDONTWRITEBYTECODE='' .venv/bin/pytest --collect-only >/dev/null || true
fi

mkdir -p build
echo "${left_out[*]}" >build/left-out
