FROM debian:13 AS build
RUN install-packages python3-venv
ARG VERSION
RUN python3 -m venv /opt/synapse \
    && /opt/synapse/bin/pip install -q --no-cache-dir matrix-synapse==$VERSION psycopg2-binary==2.9.13

FROM debian:13 AS release
RUN install-packages python3 curl
COPY --from=build /opt/synapse /opt/synapse
COPY --chmod=755 entrypoint.sh /
ENV PATH=/opt/synapse/bin:$PATH SYNAPSE_CONFIG_PATH=/data/homeserver.yaml
EXPOSE 8008 8009 8448
HEALTHCHECK --start-period=5s --interval=15s --timeout=5s CMD curl -fsS http://localhost:8008/health
ENTRYPOINT ["/entrypoint.sh"]

FROM release AS broken
RUN rm -r /opt/synapse/lib/python3*/site-packages/psycopg2
