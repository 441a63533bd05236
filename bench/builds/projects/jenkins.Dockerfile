# Modelled on jenkinsci/docker: quotes within FROM, arguments in lower case turned into variables, many labels.
# build: --build-arg COMMIT_SHA=abc --label org.example.ci=yes
ARG DEBIAN_TAG=12
FROM debian:"${DEBIAN_TAG}" AS jre-build
ARG JAVA_VERSION=17.0.13_11
SHELL ["/bin/bash", "-o", "pipefail", "-c"]
COPY docker/10-first.sh /usr/bin/first.sh
RUN apt-get update \
  && apt-get install -y curl \
  && rm -rf /var/lib/apt-get/lists/* \
  && /usr/bin/first.sh
ENV PATH="/opt/jdk-${JAVA_VERSION}/bin:${PATH}"
RUN case "$(echo 17.0)" in \
      "17."*) set -- "--compress=2" ;; \
      # Another option there
      "21."*) set -- "--compress=zip-6" ;; \
      *) echo "ERROR" && exit 1 ;; \
    esac; \
    mkdir -p /javaruntime/bin && echo "$1" > /javaruntime/bin/java

FROM debian:"${DEBIAN_TAG}" AS controller
ENV LANG=C.UTF-8
ARG TARGETARCH
ARG COMMIT_SHA
ARG user=jenkins
ARG group=jenkins
ARG uid=1000
ARG gid=1000
ARG http_port=8080
ARG agent_port=50000
ARG JENKINS_HOME=/var/jenkins_home
ARG REF=/usr/share/jenkins/ref
ENV JENKINS_HOME=$JENKINS_HOME
ENV AGENT_PORT=${agent_port}
ENV REF=$REF
RUN mkdir -p $JENKINS_HOME \
  && chown ${uid}:${gid} $JENKINS_HOME \
  && groupadd -g ${gid} ${group} \
  && useradd -d "$JENKINS_HOME" -u ${uid} -g ${gid} -l -m -s /bin/bash ${user}
VOLUME $JENKINS_HOME
RUN mkdir -p ${REF}/init.groovy.d
ARG JENKINS_VERSION
ENV JENKINS_VERSION=${JENKINS_VERSION:-2.479}
ARG JENKINS_URL=https://example.org/war/${JENKINS_VERSION}/jenkins-war-${JENKINS_VERSION}.war
RUN echo ${JENKINS_URL} > /usr/share/jenkins/jenkins.war
RUN chown -R ${user} "$JENKINS_HOME" "$REF"
EXPOSE ${http_port}
EXPOSE ${agent_port}
ENV JAVA_HOME=/opt/java/openjdk
ENV PATH="${JAVA_HOME}/bin:${PATH}"
COPY --from=jre-build /javaruntime $JAVA_HOME
USER ${user}
COPY docker/20-second.sh /usr/local/bin/second.sh
COPY docker/entrypoint.sh /bin/jenkins-entrypoint
ENTRYPOINT ["/usr/bin/tini", "--", "/usr/local/bin/second.sh"]
LABEL \
    org.example.vendor="The project" \
    org.example.version="${JENKINS_VERSION}" \
    org.example.revision="${COMMIT_SHA}" \
    org.example.licenses="MIT"
