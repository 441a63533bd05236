#!/usr/bin/env bash
# Build a Debian package that needs nothing but the distribution's own packages.
#   build.sh [debian12|debian13|ubuntu24.04] [amd64|arm64]   by default for the system it runs on
#   SKEP_DIST   the folder for the package, dist/ by default
#   SKEP_SITE   the site from `make docs`; without it, the package has the manual only as Markdown
#   SKEP_BUILD_PYTHON   the Python of a prepared environment. Without it, .venv is set up, and
#               a package for this system gets its libraries from there instead of PyPI
# The package has Skep and its Python packages in an environment of their own, /usr/lib/skep.
set -euo pipefail
cd "$(dirname "$0")/../.."

host_system() { # the name of this system
    # shellcheck disable=SC1091
    . /etc/os-release
    echo "$ID$VERSION_ID"
}

target=${1:-$(host_system)}
case $target in
    debian12*) python=3.11 ;;
    debian13*) python=3.13 ;;
    ubuntu24.04) python=3.12 ;;
    *)
        echo "No package is made for $target: choose debian12, debian13 or ubuntu24.04" >&2
        exit 2
        ;;
esac
next=3.$((${python#3.} + 1))
version=$(sed -n 's/^version = "\(.*\)"/\1/p' pyproject.toml)
architecture=${2:-$(dpkg --print-architecture)}
case $architecture in
    amd64) machine=x86_64 ;;
    arm64) machine=aarch64 ;;
    "$(dpkg --print-architecture)") machine=$(uname -m) ;;
    *)
        echo "No package is made for $architecture: choose amd64 or arm64" >&2
        exit 2
        ;;
esac
name=skep_$version~${target}_$architecture.deb
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
build_python=${SKEP_BUILD_PYTHON:-.venv/bin/python}
root=$work/root
site=$root/usr/lib/skep/lib/python$python/site-packages

describe_revision() { # the commit, and a digest of the changes that the clone has on top of it
    local commit='' changes sources=(agent engine manager protos skep packaging constraints.txt)
    if [ -e .git ]; then commit=$(git rev-parse HEAD 2>/dev/null) || commit=; fi
    if [ -n "$commit" ] && [ -z "$(git status --porcelain -- "${sources[@]}")" ]; then
        echo "${commit:0:7}"
        return
    fi
    changes=$(find "${sources[@]}" \( -name __pycache__ -o -path skep/dashboard/web \) -prune -o \
        -type f -print0 | LC_ALL=C sort -z | xargs -0 sha256sum | sha256sum)
    echo "${commit:0:7}+${changes:0:7}"
}

add_skep() { # as a wheel would install it, without the wheel
    local about=$site/skep_engine-$version.dist-info
    mkdir -p "$about"
    cp -r engine manager agent protos "$site/"
    tar -c --exclude=skep/dashboard/web skep | tar -x -C "$site"
    find "$site" -name __pycache__ -prune -exec rm -rf {} +
    printf 'Metadata-Version: 2.1\nName: skep-engine\nVersion: %s\n' "$version" >"$about/METADATA"
    echo "$revision" >"$site/skep/process/revision"
}

add_packages() { # the daemon's pinned dependencies
    if [ -z "${SKEP_BUILD_PYTHON:-}" ] && [ "$machine" = "$(uname -m)" ] &&
        [ "$(.venv/bin/python -c 'import sys; print("%d.%d" % sys.version_info[:2])')" = "$python" ]; then
        .venv/bin/python packaging/deb/collect.py skep-engine "$site"
        return
    fi
    "$build_python" packaging/deb/collect.py skep-engine >"$work/needed"
    "$build_python" -m pip install -q --target "$site" --no-compile --no-deps --only-binary=:all: \
        --python-version "$python" --implementation cp \
        --platform "manylinux_2_28_$machine" --platform "manylinux_2_17_$machine" \
        --platform "manylinux2014_$machine" -c constraints.txt -r "$work/needed"
    rm -rf "$site/bin" "$site/share"
}

make_environment() { # a virtual environment on the system's own Python
    mkdir -p "$root/usr/lib/skep/bin" "$root/usr/bin"
    printf 'home = /usr/bin\ninclude-system-site-packages = false\nversion = %s\n' "$python" \
        >"$root/usr/lib/skep/pyvenv.cfg"
    ln -s "/usr/bin/python$python" "$root/usr/lib/skep/bin/python3"
    ln -s python3 "$root/usr/lib/skep/bin/python"
    ln -s "lib/python$python/site-packages" "$root/usr/lib/skep/site-packages"
    cat >"$root/usr/lib/skep/bin/skep" <<'SCRIPT'
#!/usr/lib/skep/bin/python3 -I
import sys

# Through this link, a running daemon finds its workers after an upgrade to another Python.
sys.path.insert(0, "/usr/lib/skep/site-packages")

from skep.client.main import main

sys.exit(main())
SCRIPT
    chmod 755 "$root/usr/lib/skep/bin/skep"
    ln -s ../lib/skep/bin/skep "$root/usr/bin/skep"
}

add_completion() { # the shell, and the script's place below /usr/share
    mkdir -p "$(dirname "$root/usr/share/$2")"
    "$build_python" -m skep completion "$1" >"$root/usr/share/$2"
}

add_files() {
    local doc=$root/usr/share/doc/skep
    mkdir -p "$root/lib/systemd/system"
    install -m 644 packaging/skep*.service packaging/skep.socket packaging/skep-backup.timer \
        "$root/lib/systemd/system/"
    install -D -m 644 packaging/deb/daemon.json "$root/etc/skep/daemon.json"
    install -D -m 644 -t "$root/usr/share/skep" packaging/deb/{apt,needrestart}.conf
    install -D -m 755 packaging/deb/check_removal.sh "$root/usr/lib/skep/check-removal"
    install -D -m 755 packaging/docker-rollout "$root/usr/libexec/docker/cli-plugins/docker-rollout"
    install -D -m 644 -t "$root/usr/share/skep" \
        helm/skep/files/prometheus-alerts.yaml helm/skep/files/grafana-dashboard.json
    install -D -m 644 LICENSE "$doc/copyright"
    packaging/deb/add_manual.sh "$doc" "${SKEP_SITE:-}"
    install -D -m 644 packaging/skep.1 "$root/usr/share/man/man1/skep.1"
    gzip -9n "$root/usr/share/man/man1/skep.1"
    gzip -9nc CHANGELOG.md >"$doc/changelog.gz"
    add_completion bash bash-completion/completions/skep
    add_completion zsh zsh/vendor-completions/_skep
    add_completion fish fish/vendor_completions.d/skep.fish
}

write_control() {
    mkdir -p "$root/DEBIAN"
    sed -e "s/@VERSION@/$version~$target/" -e "s/@ARCHITECTURE@/$architecture/" \
        -e "s/@PYTHON@/$python/g" -e "s/@NEXT@/$next/" -e "s/@REVISION@/$revision/" \
        -e "s/@SIZE@/$(du -sk "$root" | cut -f1)/" packaging/deb/control >"$root/DEBIAN/control"
    echo /etc/skep/daemon.json >"$root/DEBIAN/conffiles"
    install -m 755 packaging/deb/{preinst,postinst,prerm,postrm} "$root/DEBIAN/"
}

[ -n "${SKEP_BUILD_PYTHON:-}" ] || packaging/environment.sh run
revision=$(describe_revision)
add_packages
add_skep
make_environment
add_files
write_control
dist=${SKEP_DIST:-dist}
mkdir -p "$dist"
# An interrupted build must not leave a truncated package, so the file gets its name last.
partial=$dist/.$name.$$.partial
trap 'rm -rf "$work" "$partial"' EXIT
# The control files stay in gzip, which the client reads on any system.
dpkg-deb --root-owner-group -Zzstd -z9 --no-uniform-compression --build "$root" "$partial" >/dev/null
mv "$partial" "$dist/$name"
echo "$dist/$name"
