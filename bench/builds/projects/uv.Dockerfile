# Modelled on astral-sh/uv: here-documents with mounts and a strict shell, one binary in an empty image.
FROM --platform=${BUILDPLATFORM} debian:12 AS builder
SHELL ["/bin/bash", "-eux", "-o", "pipefail", "-c"]
RUN \
  --mount=target=/var/lib/apt-get/lists,type=cache,sharing=locked \
  --mount=target=/var/cache/apt-get,type=cache,sharing=locked \
  <<HEREDOC
    # Keep what was downloaded
    echo 'Keep "true";' > /etc/keep-cache

    apt-get update && apt-get install -y \
      build-essential \
      cmake
HEREDOC
ENV HOME="/root"
ENV PATH="$HOME/.venv/bin:$PATH"
WORKDIR $HOME
RUN <<HEREDOC
  mkdir -p $HOME/.venv/bin
  echo zig > .venv/bin/zig
HEREDOC
ENV PATH="$HOME/.cargo/bin:$PATH"
COPY Cargo.toml .
ARG TARGETPLATFORM
RUN <<HEREDOC
  case "${TARGETPLATFORM}" in
    ( 'linux/arm64' )
      TARGET='aarch64-unknown-linux-musl'
      ;;
    ( 'linux/amd64' )
      TARGET='x86_64-unknown-linux-musl'
      ;;
    *) exit 1 ;;
  esac
  echo 'profile = "minimal"' >> Cargo.toml
  echo "${TARGET}" > target.txt
HEREDOC
ARG APP_NAME=uv
ARG CARGO_HOME=/usr/local/cargo
COPY src/ crates/
COPY Cargo.toml Cargo.lock ./
RUN \
  --mount=type=cache,target="/root/.cache/zig",id="zig-cache" \
  # Shared with nobody
  --mount=type=cache,target="${CARGO_HOME}",id="cargo-cache" \
  --mount=type=cache,target="target/",id="cargo-target-${APP_NAME}",sharing=locked \
  --mount=type=tmpfs,target="${CARGO_HOME}/registry/src" \
  <<HEREDOC
    mkdir -p target/release
    cat target.txt crates/main.c > "target/release/${APP_NAME}"
    cp "target/release/${APP_NAME}" "/${APP_NAME}"
HEREDOC

FROM scratch AS output
COPY --from=builder /uv /uv
WORKDIR /io
ENTRYPOINT ["/uv"]
