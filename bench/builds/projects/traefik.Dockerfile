# Modelled on traefik/traefik: one binary per platform, picked by a predefined argument.
FROM alpine:3
RUN apk add --no-cache ca-certificates tzdata
ARG TARGETPLATFORM
COPY ./dist/$TARGETPLATFORM/server /
EXPOSE 80
VOLUME ["/tmp"]
ENTRYPOINT ["/server"]
