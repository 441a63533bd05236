# Modelled on mastodon/mastodon: cache and tmpfs mounts, comments within commands, linked copies.
# differs: /opt/app owner (this dockerd copies as if there were no --link)
ARG BASE_IMAGE="debian:12"
ARG UID="991"
ARG GID="991"
ARG APP_HOME="/opt/app"
ARG RAILS_ENV="production"
ARG SUFFIX=""

FROM ${BASE_IMAGE} as base
ARG TARGETPLATFORM
ARG UID
ARG GID
ARG APP_HOME
ARG RAILS_ENV
RUN \
    --mount=type=cache,id=${TARGETPLATFORM}-/var/cache,target=/var/cache,sharing=locked \
    --mount=type=cache,id=${TARGETPLATFORM}-/var/lib/apt,target=/var/lib/apt-get,sharing=locked \
    --mount=type=tmpfs,target=/var/log \
    set -eux; \
    # The lists are empty
    apt-get update; \
    apt-get install -y \
        # For the running program
        file \
        tini \
    ; \
    groupadd -g "${GID}" app; \
    useradd -u "${UID}" -g "${GID}" -l -m -d "${APP_HOME}" app; \
    case "${RAILS_ENV}" in \
        development) echo dev > /etc/mode;; \
        production) echo prod > /etc/mode;; \
    esac;
ENV APP_HOME="${APP_HOME}" \
    RAILS_ENV="${RAILS_ENV}"
WORKDIR ${APP_HOME}

FROM base as builder
ARG TARGETPLATFORM
RUN \
    --mount=type=cache,id=${TARGETPLATFORM}-/var/cache,target=/var/cache,sharing=locked \
    apt-get install -y gcc make

FROM builder as gems
ADD package*.json ${APP_HOME}/
RUN bundle install --no-cache && mkdir -p vendor/bundle && echo gem > vendor/bundle/gem

FROM builder as modules
ADD package.json uv.lock ${APP_HOME}/
RUN yarn install --frozen

FROM base
ARG SUFFIX
COPY --link . ${APP_HOME}
COPY --link --from=gems ${APP_HOME}/vendor/bundle ${APP_HOME}/vendor/bundle
COPY --link --from=modules ${APP_HOME}/node_modules ${APP_HOME}/node_modules
RUN set -eux; \
    # Open to all
    mkdir -p ${APP_HOME}/tmp && chmod 1777 ${APP_HOME}/tmp; \
    mkdir -p ${APP_HOME}/public/system && chmod 1777 ${APP_HOME}/public/system;
ENV PATH="${PATH}:${APP_HOME}/bin" \
    SUFFIX="${SUFFIX}"
USER app
RUN case "${RAILS_ENV}" in \
        development) exit 0;; \
        *) echo precompiled > tmp/precompiled; rm -rf /tmp/* tmp/*;; \
    esac;
ENTRYPOINT ["/usr/bin/tini", "--"]
EXPOSE 3000 4000
