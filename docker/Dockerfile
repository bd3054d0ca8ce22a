# The harness with Redis and PostgreSQL inside: `docker run --rm holdfast lock` needs nothing else.
#   docker build -f docker/Dockerfile -t holdfast .
ARG NODE_IMAGE=docker.io/library/node:26-slim

FROM ${NODE_IMAGE} AS build
WORKDIR /source
COPY package.json package-lock.json ./
RUN npm ci --ignore-scripts --no-audit --no-fund
COPY . .
RUN npm run build && npm pack --ignore-scripts --pack-destination /tmp

FROM ${NODE_IMAGE}
# tini passes signals on and takes in the processes that a killed run leaves behind.
# The private network needs `ip` of iproute2. PostgreSQL needs libnss-wrapper under a --user that the image does not know.
RUN apt-get update \
  && apt-get install --yes --no-install-recommends redis-server postgresql libfaketime iproute2 libnss-wrapper tini \
  && rm -rf /var/lib/apt/lists/*
COPY --from=build /tmp/holdfast-*.tgz /tmp/
# Libraries under test are loaded when they are asked for: name those that are wanted, with their versions.
ARG WITH="bullmq@6.9.14 yjs@13.6.33"
WORKDIR /opt/holdfast
# Linked into the root, where the modules of every mounted folder find them, and ioredis, without a node_modules of their own.
RUN npm install --no-audit --no-fund /tmp/holdfast-*.tgz ${WITH} \
  && ln -s /opt/holdfast/node_modules /node_modules \
  && ln -s /node_modules/.bin/harness /usr/local/bin/harness \
  && rm -rf /tmp/holdfast-*.tgz /root/.npm \
  && mkdir -p /work/harness-results && chown -R node:node /work
USER node
WORKDIR /work
# The harness handles SIGTERM by itself: load stopped, faults healed, what was recorded kept. It takes some seconds.
STOPSIGNAL SIGTERM
ENTRYPOINT ["tini", "--", "harness"]
CMD ["--help"]
