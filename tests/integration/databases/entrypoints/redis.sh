case $1 in redis-server) shift ;; -* | *.conf) ;; *) exec "$@" ;; esac
# The owners stay as they are if the folder has any file that the image does not expect.
if ls -A | grep -qvE '\.rdb$|^appendonlydir$'; then folder=; else folder=.; fi
leave_root redis "$folder" redis-server "$@"
umask 077
exec redis-server "$@" --protected-mode no
