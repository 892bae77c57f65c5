# One image for both servers and the command-line tool.
#   docker build -f deploy/Dockerfile -t skerry .
FROM node:24-bookworm-slim AS build
WORKDIR /app
COPY package.json package-lock.json .npmrc ./
RUN npm ci
COPY . .
RUN npm run build && npm prune --omit=dev

FROM node:24-bookworm-slim
WORKDIR /app
COPY --from=build /app/package.json /app/LICENSE ./
COPY --from=build /app/bin ./bin
COPY --from=build /app/proto ./proto
COPY --from=build /app/dist ./dist
COPY --from=build /app/src/dashboard ./src/dashboard
COPY --from=build /app/node_modules ./node_modules
RUN mkdir /data /certs && chown node:node /data /certs
USER node
VOLUME /data
ENV PATH=/app/bin:$PATH
# Clients and peers: 4100 (store), 4000 (placement). Metrics: 9100.
EXPOSE 4000 4100 9100
CMD ["node", "bin/skerry.js", "--help"]
