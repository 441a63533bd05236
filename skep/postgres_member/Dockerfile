# Adds Patroni, etcd and the member's program to an official image of PostgreSQL.
ARG BASE=postgres:17
ARG ETCD=gcr.io/etcd-development/etcd:v3.5.21

FROM $ETCD AS etcd

FROM $BASE
USER root
COPY --from=etcd /usr/local/bin/etcd /usr/local/bin/etcd
COPY install.sh requirements.txt /opt/skep-member/
RUN sh /opt/skep-member/install.sh
COPY *.py /opt/skep-member/skep/postgres_member/
COPY core/*.py /opt/skep-member/skep/postgres_member/core/
COPY skep-member.sh /usr/local/bin/skep-member
RUN chmod -R a+rX /opt/skep-member/skep && chmod 755 /usr/local/bin/skep-member \
    && ln -sf skep-member /usr/local/bin/skep-member-rewind
# A program that the image's Python cannot load fails here, before it replaces a running server.
RUN PYTHONPATH=/opt/skep-member /usr/bin/python3 -B -c 'import skep.postgres_member.__main__'
