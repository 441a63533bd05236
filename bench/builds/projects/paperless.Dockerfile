# Modelled on paperless-ngx/paperless-ngx: wildcards between stages, a copied directory removed again.
FROM node:20 AS compile-frontend
COPY . /src
WORKDIR /src/src-ui
RUN npm ci --no-optional
RUN npm run build -o ../src/static/app.js

FROM debian:12 AS jbig2enc
WORKDIR /usr/src/jbig2enc
RUN apt-get update \
  && apt-get install -y automake \
  && rm -rf /var/lib/apt-get/lists/*
RUN mkdir -p src/.libs && echo so > src/.libs/libjbig2enc.so.0 && ln -s libjbig2enc.so.0 src/.libs/libjbig2enc.so
RUN echo h > src/one.h && echo h > src/two.h && echo bin > src/jbig2 && chmod 755 src/jbig2

FROM python:3
RUN apt-get update \
	&& apt-get -y install \
  	# Basics
		curl \
		gnupg \
	# Fonts
		fonts-liberation \
  && rm -rf /var/lib/apt-get/lists/*
COPY --from=jbig2enc /usr/src/jbig2enc/src/.libs/libjbig2enc* /usr/local/lib/
COPY --from=jbig2enc /usr/src/jbig2enc/src/jbig2 /usr/local/bin/
COPY --from=jbig2enc /usr/src/jbig2enc/src/*.h /usr/local/include/
WORKDIR /usr/src/paperless/src/
COPY requirements.txt ../
RUN pip install -r ../requirements.txt
COPY docker/ ./docker/
RUN cd docker \
  	&& mkdir -p /etc/app \
	&& cp 10-first.sh /etc/app/first.sh \
	&& cp entrypoint.sh /usr/local/bin/docker-entrypoint.sh \
	&& cd .. \
	&& rm -rf docker
COPY conf/app.ini ../
COPY --from=compile-frontend /src/src/ ./
RUN addgroup --gid 1000 paperless \
	&& useradd --uid 1000 --gid paperless --home-dir /usr/src/paperless paperless \
	&& chown -R paperless:paperless ../ \
	&& gosu paperless touch collected
VOLUME ["/usr/src/paperless/data", "/usr/src/paperless/media"]
ENTRYPOINT ["/sbin/docker-entrypoint.sh"]
EXPOSE 8000
CMD ["/usr/local/bin/supervisord", "-c", "/etc/supervisord.conf"]
LABEL org.example.authors="A team <hello@example.org>"
LABEL org.example.licenses="GPL-3.0-only"
