FROM micromamba AS build
RUN micromamba create -q -y -p /opt/node -c conda-forge nodejs=22
ARG VERSION
WORKDIR /parse-server
RUN --mount=type=cache,target=/root PATH=/opt/node/bin:$PATH \
    npm install --ignore-scripts --omit=optional --no-audit --no-fund --no-update-notifier parse-server@$VERSION

FROM debian:13 AS release
COPY --from=build /opt/node/bin/node /opt/node/bin/
COPY --from=build /opt/node/lib/*.so* /opt/node/lib/
COPY --from=build /parse-server /parse-server
ENV PATH=/opt/node/bin:$PATH PORT=1337
WORKDIR /parse-server
USER 1000
EXPOSE 1337
ENTRYPOINT ["node", "node_modules/parse-server/bin/parse-server"]

FROM release AS broken
ENV PARSE_SERVER_CLOUD=/parse-server/cloud/missing.js
