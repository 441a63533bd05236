FROM debian:13 AS release
RUN install-packages openjdk-21-jre-headless curl
ARG VERSION
RUN mkdir /opt/keycloak \
    && curl -fsS https://repo.maven.apache.org/maven2/org/keycloak/keycloak-quarkus-dist/$VERSION/keycloak-quarkus-dist-$VERSION.tar.gz \
    | tar -xz -C /opt/keycloak --strip-components=1
# Without the optimizing compiler, a start takes half of the processor time.
ENV KC_DB=postgres KC_HEALTH_ENABLED=true KC_RUN_IN_CONTAINER=true LANG=C.UTF-8 \
    JAVA_OPTS_APPEND=-XX:TieredStopAtLevel=1 JAVA_OPTS_KC_HEAP=-Xmx768m
RUN /opt/keycloak/bin/kc.sh build && install -d -o 1000 /opt/keycloak/data
USER 1000
EXPOSE 8080 8443 9000
ENTRYPOINT ["/opt/keycloak/bin/kc.sh"]

FROM release AS broken
ENV KC_DB=mariadb
