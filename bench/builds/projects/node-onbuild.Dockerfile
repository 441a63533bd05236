# Modelled on nodejs/docker-node's onbuild images: all work is in triggers of the base image.
# build: --build-arg NODE_ENV=production
FROM node:onbuild
EXPOSE 8888
CMD [ "npm", "start" ]
