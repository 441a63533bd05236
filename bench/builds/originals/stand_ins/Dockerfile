# Stand-ins for public base images, made of Debian's packages, so that no image registry is needed.
FROM bookworm AS debian
# Trust the authorities that the host trusts, such as those of a company's mirrors.
COPY --from=trusted / /usr/local/share/ca-certificates/
RUN update-ca-certificates
ENV SSL_CERT_FILE=/etc/ssl/certs/ca-certificates.crt PIP_CERT=/etc/ssl/certs/ca-certificates.crt
ENV DEBIAN_FRONTEND=noninteractive
CMD ["bash"]

FROM debian AS alpine
COPY --chmod=755 apk adduser addgroup /usr/local/sbin/
RUN groupadd --system nobody
CMD ["/bin/sh"]

FROM alpine AS python
RUN apk add git python3-venv && python3 -m venv /usr/local
# Source archives have no repository from which to read a version.
ENV PBR_VERSION=1.0.0 SETUPTOOLS_SCM_PRETEND_VERSION=1.0.0 UV_PYTHON_DOWNLOADS=never
CMD ["python3"]

FROM alpine AS golang
RUN apk add git
COPY --from=go /usr/ /usr/
ENV PATH=/usr/lib/go-1.24/bin:$PATH GOPATH=/go GOTOOLCHAIN=local GOPROXY=https://proxy.golang.org
WORKDIR /go

FROM python AS with-uv
RUN pip install uv

FROM scratch AS uv
COPY --from=with-uv /usr/local/bin/uv /usr/local/bin/uvx /
