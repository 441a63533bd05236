# Modelled on apache/airflow: scripts written in place, mounted from an empty stage, many arguments.
ARG APP_EXTRAS="async,celery"
ARG MORE_EXTRAS=""
ARG APP_HOME=/opt/app
ARG APP_UID="50000"
ARG APP_VERSION="3.0"
ARG SOURCES_FROM="requirements.txt"
ARG SOURCES_TO="/requirements.txt"

FROM scratch as scripts
COPY <<"EOF" /install.sh
#!/usr/bin/env bash
set -euo pipefail
VERSION=${VERSION:-1.0}
if [ "${1}" = "runtime" ]; then
    packages="\
curl \
dumb-init\
"
else
    packages="gcc"
fi
echo "${packages}" > /etc/packages
apt-get install ${packages}
EOF
COPY <<"EOF" /clean.sh
rm -rf /var/cache/apt-get/*
EOF

FROM debian:12 as build
SHELL ["/bin/bash", "-o", "pipefail", "-o", "errexit", "-c"]
ARG APP_EXTRAS
ARG MORE_EXTRAS
ARG APP_VERSION
ARG SOURCES_FROM
ARG SOURCES_TO
ENV EXTRAS=${APP_EXTRAS}${MORE_EXTRAS:+,}${MORE_EXTRAS} \
    VERSION=${APP_VERSION%.*}
COPY --from=scripts install.sh /scripts/docker/
RUN bash /scripts/docker/install.sh dev
COPY ${SOURCES_FROM} ${SOURCES_TO}
RUN mkdir -p /root/.local/bin && echo "${EXTRAS} ${VERSION}" > /root/.local/bin/app

FROM debian:12 as main
SHELL ["/bin/bash", "-o", "pipefail", "-o", "errexit", "-c"]
ARG APP_UID
ARG APP_HOME
LABEL org.example.distro="debian" \
  org.example.module="app" \
  org.example.uid="${APP_UID}"
ENV APP_HOME=${APP_HOME} HOME=/home/app
RUN --mount=type=bind,from=scripts,source=/install.sh,target=/install.sh bash /install.sh runtime
COPY --from=scripts clean.sh /scripts/docker/
RUN groupadd -g 5000 app && useradd -u "${APP_UID}" -g 5000 -m -d /home/app app && \
    chmod g=u /etc/passwd && install -d -m 2775 -o app "${APP_HOME}"
COPY --chown=app:0 --from=build /root/.local /home/app/.local
WORKDIR ${APP_HOME}
EXPOSE 8080
USER ${APP_UID}
RUN sh /scripts/docker/clean.sh 2>/dev/null || true
ENTRYPOINT ["/usr/bin/dumb-init", "--", "/entrypoint"]
CMD []
