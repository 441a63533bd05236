#!/bin/sh
# Fake package managers, compilers and user tools for the base images. Each call writes files as
# the real tool would, deterministically and without downloads.
set -e
name=${0##*/}

operands() { # print the arguments that are not options
    for word in "$@"; do case $word in -*) ;; *) printf '%s\n' "$word" | tr '/=@:[]' '______' ;; esac; done
}

option() { # option "NAMES" ARGUMENTS...: print the value that follows one of the names
    names=$1
    shift
    while [ $# -gt 1 ]; do
        case " $names " in *" $1 "*) echo "$2" && return ;; esac
        shift
    done
}

last() { for word in "$@"; do :; done; echo "$word"; }

case $name in
groupadd | addgroup)
    gid=$(option "-g --gid" "$@")
    echo "$(last "$@"):x:${gid:-900}:" >>/etc/group
    ;;
useradd | adduser)
    uid=$(option "-u --uid" "$@")
    group=$(option "-g -G --gid --ingroup" "$@")
    gid=$(awk -F: -v group="$group" '$1 == group || $3 == group { print $3; exit }' /etc/group)
    home=$(option "-d -h --home --home-dir" "$@")
    echo "$(last "$@"):x:${uid:-900}:${gid:-${uid:-900}}::${home:-/}:/bin/sh" >>/etc/passwd
    case " $* " in *" -m "* | *" --create-home "*) mkdir -p "$home" && chown "${uid:-900}:${gid:-900}" "$home" ;; esac
    ;;
install)
    mode=$(option "-m --mode" "$@") owner=$(option "-o --owner" "$@")
    mkdir -p "$(last "$@")"
    chmod "${mode:-755}" "$(last "$@")"
    chown "${owner:-root}" "$(last "$@")"
    ;;
gosu)
    user=$1
    shift
    exec su -s /bin/sh "$user" -c "$*"
    ;;
*)
    verb=$(operands "$@" | head -n 1)
    things=$(operands "$@" | tail -n +2)
    case $verb in
    update)
        mkdir -p "/var/lib/$name/lists/partial"
        echo index >"/var/lib/$name/lists/index"
        ;;
    install | add | ci | sync | mod)
        mkdir -p "/usr/lib/$name" "/var/cache/$name" "$HOME/.cache/$name"
        for thing in ${things:-all}; do
            mkdir -p "/usr/lib/$name/$thing/doc"
            echo "$thing" >"/usr/lib/$name/$thing/doc/README"
            printf '#!/bin/sh\necho %s\n' "$thing" >"/usr/lib/$name/$thing/run"
            chmod 755 "/usr/lib/$name/$thing/run"
            [ -e "/usr/bin/$thing" ] || ln -s "../lib/$name/$thing/run" "/usr/bin/$thing"
            echo "$thing" >"/var/cache/$name/$thing.pkg"
        done
        case $name in npm | yarn | pnpm)
            mkdir -p node_modules/left/lib node_modules/.bin
            echo left >node_modules/left/lib/index.js
            ln -sf ../left/lib/index.js node_modules/.bin/left
            ;;
        esac
        ;;
    remove | purge | del)
        for thing in $things; do rm -rf "/usr/lib/$name/$thing" "/usr/bin/$thing"; done
        ;;
    run | build)
        out=$(option "-o --output" "$@")
        mkdir -p "$HOME/.cache/$name" "$(dirname "${out:-dist/app}")"
        find . -type f -not -path './dist/*' | sort | xargs cat | sha256sum | cut -c1-64 >"${out:-dist/app}"
        chmod 755 "${out:-dist/app}"
        ;;
    esac
    ;;
esac
