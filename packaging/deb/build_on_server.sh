#!/usr/bin/env bash
# Build the package for this system without installing anything, as the client does over ssh.
#   build_on_server.sh FOLDER   an empty folder for all temporary files; the last line names the package
# A new server may lack Python, pip and apt's lists, so the first two are unpacked into FOLDER.
set -euo pipefail
work=$(realpath "$1")
cd "$(dirname "$0")/../.."
umask 022
tree=$work/tree
mkdir -p "$work"/{lists,archives}/partial "$tree" "$work/tmp"
export TMPDIR=$work/tmp PIP_NO_CACHE_DIR=1 SKEP_DIST=$work

options=(-o "Dir::State::Lists=$work/lists" -o "Dir::Cache=$work" -o "Dir::Cache::archives=$work/archives"
    -o Debug::NoLocking=1 -o APT::Sandbox::User=root -o Acquire::Languages=none)
# The hooks of an update would write to the system's own caches.
printf '#clear APT::Update::%s;\n' Pre-Invoke Post-Invoke Post-Invoke-Success >"$work/apt.conf"
apt-get -c "$work/apt.conf" "${options[@]}" update -q || true # one failed repository need not matter
python=$(apt-cache "${options[@]}" depends python3-minimal | sed -n 's/.*Depends: \(python3\.[0-9]*\)-minimal$/\1/p')
[ -n "$python" ] || { echo "error: apt offers no python3: check its sources" >&2; exit 1; }
apt-get "${options[@]}" install -y -q --download-only --reinstall --no-install-recommends \
    "$python-minimal" "lib$python-minimal" "lib$python-stdlib" python3-pip-whl
for package in "$work"/archives/*.deb; do dpkg-deb --extract "$package" "$tree"; done

triplet=$(uname -m)-linux-gnu
export LD_LIBRARY_PATH=$tree/usr/lib/$triplet:$tree/lib/$triplet
if [ ! -s /etc/ssl/certs/ca-certificates.crt ]; then
    cat "$tree"/usr/share/ca-certificates/mozilla/*.crt >"$work/ca.pem"
    export PIP_CERT=$work/ca.pem
fi
"$tree/usr/bin/$python" -m venv --without-pip .venv
pip=("$tree"/usr/share/python-wheels/pip-*.whl)
.venv/bin/python "${pip[0]}/pip" install -q --no-index --disable-pip-version-check "${pip[0]}"
packaging/deb/build.sh
