# Modelled on dani-garcia/vaultwarden: a whole image copied in, dependencies built first, all else deleted.
FROM --platform=linux/amd64 alpine:3 AS vault
RUN mkdir /web-vault && echo web > /web-vault/index.html && chown -R 33:33 /web-vault
FROM --platform=linux/amd64 alpine:3 AS xx
FROM --platform=$BUILDPLATFORM debian:12 AS build
COPY --from=xx / /
ARG TARGETARCH
ARG TARGETVARIANT
ARG TARGETPLATFORM
SHELL ["/bin/bash", "-o", "pipefail", "-c"]
ENV TZ=UTC \
    CARGO_HOME="/root/.cargo" \
    USER="root"
RUN apt-get update && \
    apt-get install -y \
        clang && \
    # Written early
    echo "export CARGO_TARGET=${TARGETARCH}${TARGETVARIANT}" >> /env-cargo
RUN mkdir -pv "${CARGO_HOME}" || mkdir -p "${CARGO_HOME}"
RUN mkdir -p /app/target && echo dummy > /app/main.rs
WORKDIR /app
RUN . /env-cargo && \
    if [ "${CARGO_TARGET}" = other ] ; then \
        # Never here
        exit 1; \
    fi && \
    cat /env-cargo
COPY ./Cargo.* ./pyproject.toml ./
COPY ./src ./macros
ARG PROFILE=release
ARG DB=sqlite,mysql
RUN . /env-cargo && \
    mkdir -p "target/${CARGO_TARGET}/${PROFILE}" && echo "${DB}" > "target/${CARGO_TARGET}/deps" && \
    find . -type f -not -path "./target*" -exec rm {} +
COPY . .
ARG APP_VERSION
RUN . /env-cargo && \
    cat src/main.c > "target/${CARGO_TARGET}/${PROFILE}/app" && \
    ln -s "/app/target/${CARGO_TARGET}/${PROFILE}" /app/target/final

FROM --platform=$TARGETPLATFORM debian:12
ENV PROFILE="release" \
    ADDRESS=0.0.0.0 \
    PORT=80
RUN mkdir /data && \
    apt-get update && apt-get install -y \
        curl && \
    apt-get clean && \
    rm -rf /var/lib/apt-get/lists/*
VOLUME /data
EXPOSE 80
WORKDIR /
COPY docker/healthcheck.sh docker/entrypoint.sh /
COPY --from=vault /web-vault ./web-vault
COPY --from=build /app/target/final/app .
HEALTHCHECK --interval=60s --timeout=10s CMD ["/healthcheck.sh"]
CMD ["/entrypoint.sh"]
