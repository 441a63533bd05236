#!/bin/sh -e
# The start of each stand-in's entrypoint. They behave as those of the official images.

read_variables() { # NAME...: take each value from the file in NAME_FILE, if that is set
    for name; do
        eval "value=\$$name path=\$${name}_FILE"
        [ -n "$path" ] || continue
        [ -z "$value" ] || refuse "set only one of $name and ${name}_FILE"
        value=$(cat "$path")
        export "$name=$value"
        unset "${name}_FILE"
    done
}

leave_root() { # USER FOLDERS ARGUMENT...: give the folders to the user, and start again as that user
    [ "$(id -u)" = 0 ] || return 0
    user=$1
    for folder in $2; do mkdir -p "$folder" && chown -R "$user" "$folder"; done
    shift 2
    exec busybox su -p -s /bin/sh "$user" -- -e "$0" "$@"
}

run_init_scripts() { # SUFFIX CLIENT...: the client reads the files that end with the suffix
    suffix=$1
    shift
    for script in /docker-entrypoint-initdb.d/*; do
        case $script in
        *.sh) if [ -x "$script" ]; then "$script"; else (. "$script"); fi ;;
        *."$suffix") "$@" <"$script" ;;
        *."$suffix".gz) gzip -dc "$script" | "$@" ;;
        *) echo "ignoring $script" ;;
        esac
    done
}

only_asks() { # ARGUMENT...: whether the server will only print its help or version
    case " $* " in *" --help "* | *" --version "* | *" -V "*) ;; *) return 1 ;; esac
}

refuse() {
    echo "$1" >&2
    exit 1
}

