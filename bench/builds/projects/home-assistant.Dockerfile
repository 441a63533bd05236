# Modelled on home-assistant/core: the base image as an argument, the context copied over existing directories.
# build: --build-arg BUILD_FROM=python:3
ARG BUILD_FROM
FROM ${BUILD_FROM}
ENV \
    S6_SERVICES_GRACETIME=240000 \
    UV_SYSTEM_PYTHON=true
ARG QEMU_CPU
RUN pip install uv==0.1.27
WORKDIR /usr/src
COPY requirements.txt homeassistant/
COPY conf/app.ini homeassistant/homeassistant/
RUN \
    uv pip install \
        -r homeassistant/requirements.txt
COPY pyproject.toml frontend-* intents-* homeassistant/
RUN \
    if ls homeassistant/home_assistant_*.whl 1> /dev/null 2>&1; then \
        exit 1; \
    fi \
    && if [ "${BUILD_ARCH}" = "i386" ]; then \
        exit 1; \
    else \
        uv pip install all; \
    fi
COPY . homeassistant/
RUN chmod -R go-w homeassistant/src
COPY docker/rootfs /
WORKDIR /config
