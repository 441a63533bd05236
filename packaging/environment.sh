#!/usr/bin/env bash
# Create .venv with Skep and the pinned packages of constraints.txt; quick when nothing changed.
#   environment.sh run    the daemon's dependencies
#   environment.sh dev    also the dependencies of tests and lint
set -euo pipefail
cd "$(dirname "$0")/.."

purpose=${1:-run}
venv=.venv

is_usable_python() { # a Python that is new enough and can create virtual environments
    "$1" -c 'import sys, venv, ensurepip; sys.exit(sys.version_info < (3, 11))' 2>/dev/null
}

find_python() {
    local name
    # A bare server has only its distribution's Python, on which the Debian package runs too.
    for name in "${PYTHON:-}" "python$(cat .python-version 2>/dev/null || echo 3)" /usr/bin/python3 python3 python3.1{4,3,2,1}; do
        if [ -n "$name" ] && command -v "$name" >/dev/null && is_usable_python "$name"; then
            echo "$name"
            return
        fi
    done
    return 1
}

install_python() {
    local version package
    if [ "$(id -u)" -ne 0 ] || ! command -v apt-get >/dev/null; then
        return 1
    fi
    # The distribution's own Python, or a newer one beside it where that is older than 3.11.
    for package in python3-venv python3.13-venv python3.12-venv python3.11-venv; do
        DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends "$package" \
            >/dev/null 2>&1 || continue
        find_python && return
    done
    return 1
}

stamp() { # a fingerprint of the environment's inputs
    cat pyproject.toml constraints.txt | sha256sum | cut -c1-16
}

wanted=$(stamp)
if [ -x "$venv/bin/python" ] && "$venv/bin/python" -c '' 2>/dev/null; then
    if [ "$(cat "$venv/.skep-dev" 2>/dev/null)" = "$wanted" ]; then exit 0; fi
    if [ "$purpose" = run ] && [ "$(cat "$venv/.skep-run" 2>/dev/null)" = "$wanted" ]; then exit 0; fi
else
    python=$(find_python || install_python) || {
        echo "Skep needs Python 3.11 or newer with venv and ensurepip:" >&2
        echo "  apt-get install python3-venv      (Ubuntu 22.04: python3.11-venv)" >&2
        echo "or name one:  make up PYTHON=/path/to/python3.15" >&2
        exit 1
    }
    echo "Making $venv with $("$python" --version)"
    rm -rf "$venv"
    "$python" -m venv "$venv"
fi

extra=
[ "$purpose" = dev ] && extra='[dev,sigstore]'
echo "Installing Skep${extra} and its packages"
# Release 0.1.0 had the name skep.
if compgen -G "$venv/lib/*/site-packages/skep-*.dist-info" >/dev/null; then
    "$venv/bin/python" -m pip uninstall -q -y --disable-pip-version-check skep
fi
rm -f "$venv"/.skep-*
"$venv/bin/python" -m pip install -q --disable-pip-version-check -c constraints.txt -e ".$extra"
echo "$wanted" >"$venv/.skep-$purpose"
