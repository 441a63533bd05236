# Modelled on fastapi/full-stack-fastapi-template: binaries of another image, lock files mounted, caches kept out.
FROM python:3
ENV PYTHONUNBUFFERED=1
COPY --from=alpine:3 /usr/bin/uv /usr/lib/tools.sh /bin/
ENV UV_COMPILE_BYTECODE=1
ENV UV_LINK_MODE=copy
WORKDIR /app/
ENV PATH="/app/.venv/bin:$PATH"
RUN --mount=type=cache,target=/root/.cache/uv \
    --mount=type=bind,source=uv.lock,target=uv.lock \
    --mount=type=bind,source=pyproject.toml,target=pyproject.toml \
    uv sync --frozen && ls > /listed
COPY ./docker /app/backend/scripts
COPY ./pyproject.toml ./conf/app.ini /app/backend/
COPY ./src /app/backend/app
RUN --mount=type=cache,target=/root/.cache/uv \
    --mount=type=bind,source=uv.lock,target=uv.lock \
    uv sync --frozen --package app
WORKDIR /app/backend/
CMD ["fastapi", "run", "--workers", "4", "app/main.py"]
