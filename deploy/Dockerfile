# syntax=docker/dockerfile:1
# The image of a server. Build context: the root of the repository. The build stages run on the platform of the
# builder, so images for several platforms need no emulation:
#   docker buildx build -f deploy/Dockerfile --platform linux/amd64,linux/arm64 --provenance=mode=max --sbom=true .

ARG NODE_MAJOR=26

# Bundles src/ into dist/.
FROM --platform=$BUILDPLATFORM docker.io/library/node:${NODE_MAJOR}-slim AS build
WORKDIR /app
COPY package.json package-lock.json ./
RUN npm ci --ignore-scripts --no-audit --no-fund
COPY tsconfig.json ./
COPY scripts scripts
COPY src src
RUN node scripts/bundle.mjs dist && mkdir -p /empty /state/proglog

# Amazon's credential provider, for `--archive-credentials aws`. It is too large for the package.
FROM --platform=$BUILDPLATFORM docker.io/library/node:${NODE_MAJOR}-slim AS aws
WORKDIR /app
COPY deploy/aws/package.json deploy/aws/package-lock.json ./
RUN npm ci --ignore-scripts --no-audit --no-fund

# jemalloc for the target platform. glibc's allocator would keep the memory of a burst until the server exits.
FROM --platform=$BUILDPLATFORM docker.io/library/node:${NODE_MAJOR}-slim AS jemalloc
ARG TARGETARCH
WORKDIR /jemalloc
RUN arch=${TARGETARCH:-$(dpkg --print-architecture)} \
    && apt-get -o APT::Architectures="$arch" -o APT::Architecture="$arch" update \
    && apt-get -o APT::Architectures="$arch" -o APT::Architecture="$arch" download libjemalloc2 \
    && dpkg-deb --extract libjemalloc2_*.deb files

# V8's code cache for the modules of a server. Node uses it only with the same version, CPU architecture and user,
# and otherwise compiles as usual. `--help` loads these modules, and starts nothing.
FROM --platform=$BUILDPLATFORM gcr.io/distroless/nodejs${NODE_MAJOR}-debian13:nonroot AS code-cache
COPY --from=build --chown=65532:65532 /empty /app/code-cache
COPY package.json /app/
COPY --from=build /app/dist /app/dist
ENV NODE_COMPILE_CACHE=/app/code-cache
RUN ["/nodejs/bin/node", "/app/dist/cli/main.js", "agent", "--help"]

# A base without shell, package manager and root. Before you publish an image, verify the base and pin its digest:
# cosign verify gcr.io/distroless/nodejs26-debian13:nonroot --certificate-oidc-issuer https://accounts.google.com \
#   --certificate-identity keyless@distroless.iam.gserviceaccount.com
FROM gcr.io/distroless/nodejs${NODE_MAJOR}-debian13:nonroot
ARG VERSION=0.10.0-dev
ARG REVISION=
ARG CREATED=
LABEL org.opencontainers.image.title="proglog" \
      org.opencontainers.image.description="A distributed commit log with topics, for clients of Kafka, gRPC and HTTP" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}" \
      org.opencontainers.image.created="${CREATED}"
# A DNS lookup cannot be cancelled, and the process ends only after it. With the default timeouts, the last of several
# containers that stop together would wait for names that no longer exist until it is killed.
ENV NODE_ENV=production \
    NODE_COMPILE_CACHE=/app/code-cache \
    RES_OPTIONS="timeout:1 attempts:2" \
    PROGLOG_DATA_DIR=/var/lib/proglog
COPY --from=jemalloc /jemalloc/files/usr /usr
# With the background thread, an idle server returns memory too. One arena lets all threads reuse freed buffers.
ENV LD_PRELOAD=libjemalloc.so.2 \
    MALLOC_CONF=background_thread:true,narenas:1
WORKDIR /app
# A new volume takes over the owner and the mode of /var/lib/proglog, so another user needs only its group. The parent
# is copied, because builders do not apply the mode to the target of COPY.
COPY --from=build --chown=65532:65532 --chmod=0770 /state /var/lib
COPY LICENSE package.json ./
COPY proto proto
COPY --from=aws /app/node_modules node_modules
COPY --from=build /app/dist dist
# The cache is code, so the server must not be able to change it.
COPY --from=code-cache --chown=0:0 --chmod=0555 /app/code-cache code-cache
# RPC, gossip, health and Kafka; 8403 and 9094 are for clients in other networks. EXPOSE does not publish them.
EXPOSE 8400 8401/tcp 8401/udp 8402 8403 9092 9094
VOLUME /var/lib/proglog
USER 65532:65532
STOPSIGNAL SIGTERM
# The program is process 1: it handles SIGTERM and has no child processes.
ENTRYPOINT ["/nodejs/bin/node", "/app/dist/cli/main.js"]
CMD ["agent"]
