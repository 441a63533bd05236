FROM debian:13 AS build
RUN install-packages python3-venv python3-dev gcc libpq-dev
ARG VERSION
RUN --mount=type=cache,target=/root \
    python3 -m venv /opt/netbox/venv && /opt/netbox/venv/bin/pip install -q netbox==$VERSION

FROM debian:13 AS release
RUN install-packages python3 libpq5 curl
COPY --from=build /opt/netbox /opt/netbox
COPY configuration.py /opt/netbox/conf/
COPY --chmod=755 entrypoint.sh /opt/netbox/
RUN install -d -o 999 /opt/netbox/netbox/media
ENV PATH=/opt/netbox/venv/bin:$PATH
USER 999
CMD ["/opt/netbox/entrypoint.sh"]

FROM release AS broken
USER root
RUN rm /opt/netbox/venv/lib/python3*/site-packages/extras/api/urls.py
USER 999
