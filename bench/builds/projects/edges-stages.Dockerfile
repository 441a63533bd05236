# Copies between stages that are easy to get wrong: owners, symlinks in paths, hard links, odd files.
FROM debian:12
RUN mkdir -p /real/deep /opt/old && ln -s /real /linked && ln -s deep /real/inner && \
    echo kept > /opt/old/kept && chmod 700 /opt/old && chown -R 33:33 /opt && \
    echo file > /real/deep/file && ln -s file /real/deep/link && ln /real/deep/file /real/hard && \
    mkfifo -m 620 /real/pipe && mknod -m 600 /real/null c 1 3 && chmod 4711 /real/hard && \
    touch -d '2001-01-01 00:00:00' /opt/old/kept /opt/old
ADD release.tar.gz /unpacked
FROM debian:12
RUN mkdir /there && chmod 711 /there
COPY --from=0 /opt /opt
COPY --from=0 /opt/old /there
COPY --from=0 /linked/deep /followed
COPY --from=0 /linked /linked
COPY --from=0 /linked/inner/link /plain
COPY --from=0 /linked/*/link /pattern/
COPY --from=0 --chown=www /real /owned/real
COPY --from=0 --chmod=600 /real/deep /modes
COPY --from=0 /unpacked/release/program /unpacked/release/copy /programs/
COPY --from=0 /unpacked/release /release
COPY --from=0 / /whole
COPY --from=caddy:2 /usr/bin/caddy /usr/bin/caddy
COPY --from=caddy:2 --chown=33 /usr/bin/caddy /owned/caddy
COPY --from=caddy:2 --chmod=700 /usr/bin/caddy /modes/caddy
