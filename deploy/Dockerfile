# One image for both servers and the command-line tool, for amd64 and arm64:
#   docker build -f deploy/Dockerfile -t skerry .
#   docker buildx build --platform linux/amd64,linux/arm64 -f deploy/Dockerfile -t skerry .
# The base is Debian because no RocksDB binding runs on Alpine (docs/platforms.md).

# JavaScript is the same for every architecture, so it is compiled once, without emulation.
FROM --platform=$BUILDPLATFORM node:26-trixie-slim AS build
WORKDIR /app
COPY package.json package-lock.json .npmrc ./
RUN npm ci --ignore-scripts
COPY . .
RUN npm run build:product

# npm selects the binaries of the target architecture. All are prebuilt, so no install script has to run.
FROM node:26-trixie-slim AS dependencies
WORKDIR /app
COPY package.json package-lock.json .npmrc ./
RUN npm ci --omit=dev --ignore-scripts

# This image has a compiler and the headers of Node.js. On arm64 the script leaves an empty directory.
FROM node:26-trixie AS accelerator
WORKDIR /app
COPY --from=dependencies /app/node_modules ./node_modules
COPY package.json ./
COPY scripts/accelerator_compiler.js scripts/build_accelerator.js ./scripts/
COPY src/storage/accelerator/addon.cc src/storage/accelerator/*.h ./src/storage/accelerator/
RUN node scripts/build_accelerator.js

FROM node:26-trixie-slim
WORKDIR /app
COPY --from=dependencies /app/node_modules ./node_modules
COPY --from=build /app/package.json /app/LICENSE ./
COPY --from=build /app/bin ./bin
COPY --from=build /app/proto ./proto
COPY --from=build /app/dist ./dist
COPY --from=accelerator /app/dist/native ./dist/native
# A store loads the accelerator only if it was built from these sources.
COPY --from=accelerator /app/src/storage/accelerator ./src/storage/accelerator
COPY --from=build /app/src/tools/dashboard ./src/tools/dashboard
COPY --from=build /app/deploy/health_check.js ./deploy/health_check.js
# Fails the build if the image has no RocksDB binding that loads.
RUN node -e "import('./dist/src/storage/rocksdb/load_binding.js').then((m) => m.loadBinding())"
RUN mkdir /data /certs && chown node:node /data /certs
USER node
VOLUME /data
ENV PATH=/app/bin:$PATH
# /dev/shm is writable even if the root file system is not.
ENV SKERRY_READY_FILE=/dev/shm/skerry-ready.json
HEALTHCHECK --interval=10s --timeout=8s --start-period=5m --retries=3 CMD ["node", "/app/deploy/health_check.js"]
# Clients and peers: 4100 (store), 4000 (placement). Metrics: 9100.
EXPOSE 4000 4100 9100
CMD ["node", "bin/skerry.js", "--help"]
