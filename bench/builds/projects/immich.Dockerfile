# Modelled on immich-app/immich: one file copied to two places, development files pruned in an intermediate stage.
FROM node:20 as builder
WORKDIR /usr/src/app
RUN apk add --update-cache build-base perl
COPY package.json package-lock.json ./
RUN npm ci
COPY . .

FROM builder as prod
RUN npm run build -o dist/main.js
RUN rm -rf node_modules/left/lib

FROM node:20
ENV NODE_ENV=production
WORKDIR /usr/src/app
RUN apk add --no-cache perl
COPY --from=prod /usr/src/app/node_modules ./node_modules
COPY --from=prod /usr/src/app/dist ./dist
COPY --from=prod /usr/src/app/docker ./bin
COPY LICENSE /licenses/LICENSE.txt
COPY LICENSE /LICENSE
COPY package.json package-lock.json ./
COPY docker/10-first.sh docker/20-second.sh ./
RUN npm install && rm -rf /var/cache/npm
VOLUME /usr/src/app/upload
EXPOSE 3001
