#!/bin/sh
# Check the base image, and install Patroni. A base that has this Patroni needs no network.
set -eu
top=/opt/skep-member

refuse() {
    echo "This image cannot fail over: $1." >&2
    echo "Use an official postgres image from version 13, or an image that is built on it." >&2
    exit 1
}

has_patroni() {
    version=$(sed -n 's/^patroni==\([^ ]*\).*/\1/p' $top/requirements.txt)
    [ -d "$top/lib/patroni-$version.dist-info" ]
}

install_patroni() {
    /usr/bin/python3 -c 'import sys; sys.exit(sys.version_info < (3, 9))' ||
        refuse "its distribution has no Python 3.9 or newer"
    rm -rf $top/lib
    /usr/bin/python3 -m pip install --quiet --disable-pip-version-check --no-cache-dir \
        --no-deps --no-build-isolation --require-hashes --target $top/lib -r $top/requirements.txt
}

name_packages() { # PREFIX: Patroni's libraries come compiled from the distribution
    for name in cryptography dateutil dnspython psutil psycopg2 urllib3 yaml pip setuptools wheel; do
        echo "$1-$name"
    done
}

install_with_apt() { # OPTION...
    # PostgreSQL's own repository drops old releases of Debian. These packages do not need it.
    apt-get "$@" update -q || echo "Continuing with the repositories that have answered." >&2
    DEBIAN_FRONTEND=noninteractive apt-get "$@" install -q -y --no-install-recommends \
        ca-certificates $(name_packages python3)
}

install_from_archive() { # Debian 11 has left the mirrors, whose lists still name its files
    grep -qx VERSION_CODENAME=bullseye /etc/os-release || return
    echo "Trying Debian's archive, whose packages lack the last security updates." >&2
    echo "deb ${DEBIAN_ARCHIVE:-http://archive.debian.org/debian} bullseye main" >$top/archive.list
    install_with_apt -o Dir::Etc::SourceList=$top/archive.list -o Dir::Etc::SourceParts=-
}

for program in docker-entrypoint.sh postgres initdb pg_ctl pg_isready pg_controldata pg_basebackup pg_rewind; do
    command -v $program >/dev/null || refuse "it has no $program on its PATH"
done
id postgres >/dev/null 2>&1 || refuse "it has no user postgres"
[ -n "${PGDATA:-}" ] || refuse "it does not set PGDATA"
major=$(postgres --version | sed 's/^[^0-9]*\([0-9]*\).*/\1/')
[ "$major" -ge 13 ] || refuse "PostgreSQL $major cannot limit the size of replication slots"

if has_patroni; then
    echo "The image already has Patroni $version."
elif command -v apt-get >/dev/null; then
    install_with_apt || install_from_archive
    rm -rf /var/lib/apt/lists/* $top/archive.list
    install_patroni
elif command -v apk >/dev/null; then
    apk add --no-cache ca-certificates $(name_packages py3)
    install_patroni
else
    refuse "it has neither apt-get nor apk"
fi

PYTHONPATH=$top/lib /usr/bin/python3 -B -c 'import cryptography.x509, patroni.dcs.etcd3, psycopg2'
etcd --version
# A new volume gets this mode, so that a service with `user` can write to it.
mkdir -p /var/lib/skep-member
chmod 1777 /var/lib/skep-member
