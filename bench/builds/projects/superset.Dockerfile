# Modelled on apache/superset: single files mounted, owners and modes of copies, a later target left out.
# build: --target lean
ARG PY_VER=3
ARG BUILDPLATFORM=${BUILDPLATFORM:-amd64}
FROM --platform=${BUILDPLATFORM} node:20 AS frontend
ARG NPM_BUILD_CMD="build"
RUN apt-get update -qq \
    && apt-get install -yqq \
        build-essential
ENV BUILD_CMD=${NPM_BUILD_CMD} \
    SKIP_DOWNLOAD=true
WORKDIR /app/frontend
RUN --mount=type=bind,target=/first.sh,src=./docker/10-first.sh \
    /first.sh
RUN --mount=type=bind,target=./package.json,src=./package.json \
    --mount=type=bind,target=./package-lock.json,src=./package-lock.json \
    npm ci
COPY ./public ./
RUN npm run ${BUILD_CMD} -o /app/static/assets/app.js
WORKDIR /app
COPY locale ./translations
RUN echo '{"more": 1}' > translations/fr/LC_MESSAGES/more.json

FROM python:${PY_VER} AS lean
WORKDIR /app
ENV LANG=C.UTF-8 \
    FLASK_APP="app.main:create_app()" \
    APP_HOME="/app/home" \
    APP_PORT=8088
RUN mkdir -p static requirements \
    && groupadd -g 1500 app && useradd -u 1500 -g app -d ${APP_HOME} -m app \
    && apt-get update -qq && apt-get install -yqq curl \
    && touch static/version_info.json \
    && chown -R app:app ./* \
    && rm -rf /var/lib/apt-get/lists/*
COPY --chown=app:app pyproject.toml LICENSE ./
COPY --chown=app:app requirements.txt requirements/
RUN --mount=type=cache,target=/root/.cache/pip \
    pip install -r requirements/requirements.txt
COPY --chown=app:app --from=frontend /app/static/assets static/assets
COPY --chown=app:app --from=frontend /app/translations/*/LC_MESSAGES/*.json static/translations/
COPY --chown=app:app src src
COPY --chmod=755 ./docker/healthcheck.sh /usr/bin/
USER app
HEALTHCHECK CMD curl -f "http://localhost:${APP_PORT}/health"
EXPOSE ${APP_PORT}
CMD ["/usr/bin/run-server.sh"]

FROM lean AS dev
USER root
RUN exit 1
