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

refuse() {
    echo "$1" >&2
    exit 1
}

