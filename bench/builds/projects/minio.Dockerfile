# Modelled on minio/minio: long labels and variables, modes opened to all, a release for one architecture.
# build: --build-arg RELEASE=RELEASE.2026
FROM debian:12
ARG TARGETARCH
ARG RELEASE
LABEL name="MinIO" \
      vendor="Someone <dev@example.org>" \
      version="${RELEASE}" \
      summary="Storage, made for this: an example."
ENV ACCESS_KEY_FILE=access_key \
    CONFIG_ENV_FILE=config.env \
    PATH=/opt/bin:$PATH
COPY docker/10-first.sh /usr/bin/verify.sh
COPY docker/entrypoint.sh /usr/bin/docker-entrypoint.sh
COPY LICENSE /licenses/LICENSE
RUN \
     apt-get update && \
     mkdir -p /opt/bin && chmod -R 777 /opt/bin && \
     echo "linux-${TARGETARCH}/${RELEASE}" > /opt/bin/minio && \
     chmod +x /opt/bin/minio /usr/bin/docker-entrypoint.sh && \
     /usr/bin/verify.sh
EXPOSE 9000
ENTRYPOINT ["/usr/bin/docker-entrypoint.sh"]
VOLUME ["/data"]
CMD ["minio"]
