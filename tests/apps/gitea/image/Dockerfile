FROM micromamba AS build
ARG VERSION
RUN micromamba create -q -y -p /gitea -c conda-forge --no-deps gitea=$VERSION

FROM debian:13 AS release
RUN install-packages git sqlite3
COPY --from=build /gitea/bin/gitea /usr/local/bin/gitea
COPY --chmod=755 entrypoint.sh /usr/local/bin/
RUN useradd --uid 1000 --home-dir /var/lib/gitea/git git \
    && install -d -o git -g git /var/lib/gitea /etc/gitea
ENV GITEA_WORK_DIR=/var/lib/gitea HOME=/var/lib/gitea/git USER=git
USER 1000:1000
VOLUME ["/var/lib/gitea", "/etc/gitea"]
EXPOSE 2222 3000
ENTRYPOINT ["entrypoint.sh"]
CMD ["gitea", "-c", "/etc/gitea/app.ini", "web"]

FROM release AS broken
USER root
RUN rm /usr/bin/git
USER 1000:1000
