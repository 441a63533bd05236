# Modelled on prometheus/prometheus: aligned columns, links to directories, a directory made as a volume first.
FROM        alpine:3
LABEL maintainer "The authors <authors@example.org>"

COPY dist/linux/amd64/server                /bin/prometheus
COPY docker/rootfs/usr/local/bin/tool       /bin/promtool
COPY conf/app.ini                           /etc/prometheus/prometheus.yml
COPY public/                                /usr/share/prometheus/console_libraries/
COPY public/assets/                         /usr/share/prometheus/consoles/

RUN ln -s /usr/share/prometheus/console_libraries /usr/share/prometheus/consoles/ /etc/prometheus/ && \
    addgroup -g 1000 prometheus && \
    adduser -s /bin/sh -S -H -u 1000 -G prometheus prometheus && \
    mkdir -p /prometheus && \
    chown -R prometheus:prometheus /etc/prometheus /prometheus

EXPOSE     9090
VOLUME     [ "/prometheus" ]
WORKDIR    /prometheus
ENTRYPOINT [ "/bin/prometheus" ]
USER       prometheus
CMD        [ "-config.file=/etc/prometheus/prometheus.yml", \
             "-storage.local.path=/prometheus", \
             "-web.console.libraries=/usr/share/prometheus/console_libraries" ]
