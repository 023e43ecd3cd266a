# Two stages: the first fetches Deno and the locked packages from the npm registry, and builds the
# storage engine; the second holds only the runtime files, and runs as an unprivileged user.
#
#   docker build -t pegasus .        # or: docker build -t pegasus - < dist/pegasus-VERSION-image.tar.gz
#   docker run -p 127.0.0.1:34601:34601 -v meta:/data pegasus meta --listen=0.0.0.0:34601 --advertise=127.0.0.1:34601 --http=0.0.0.0:34900 --trusted-network
#
# Without --trusted-network, a server on such an address needs authentication and TLS (docs/SECURITY.md).
# A replica server has a port per shard: --listen=HOST:34801 --shard-port=34802 selects the ones exposed below.
# Data is below /data. Give servers PEGASUS_HTTP=0.0.0.0:34900: the health check queries that
# address, or 127.0.0.1:34900 without the variable. For a trial cluster, see docs/operate/deploy-docker.md.

FROM node:20-bookworm-slim AS build
WORKDIR /app
RUN apt-get update && apt-get install -y --no-install-recommends g++ && rm -rf /var/lib/apt/lists/*
RUN npm install --global deno@2.9.6
ENV DENO_DIR=/deno DENO_NO_UPDATE_CHECK=1
COPY deno.json deno.lock package.json ./
COPY src src
COPY storage storage
COPY roles roles
# Test tools and the sources of native addons are left out.
RUN deno install --frozen \
  && deno remove fast-check ioredis node-zookeeper-client playwright-core \
  && rm -rf node_modules \
  && deno install --frozen --entrypoint roles/main.ts \
  && deno run --no-prompt --cached-only -A roles/main.ts engine \
  && rm -rf node_modules/.deno/classic-level@*/node_modules/classic-level/deps /deno/npm \
  && deno run --no-prompt --cached-only -A roles/main.ts --version
# The Deno executable, without its npm wrapper.
RUN cp "$(deno eval 'console.log(Deno.execPath())')" /usr/local/bin/deno-runtime

FROM debian:bookworm-slim
# The Kerberos library (3 MB). Mount its configuration as /etc/krb5.conf.
RUN apt-get update && apt-get install -y --no-install-recommends libgssapi-krb5-2 && rm -rf /var/lib/apt/lists/*
RUN useradd --uid 10001 --no-create-home --shell /usr/sbin/nologin --home-dir /data pegasus && install -d -o pegasus -m 1777 /data
COPY --from=build /usr/local/bin/deno-runtime /usr/local/bin/deno
COPY --from=build /deno /deno
COPY --from=build /app /app
RUN install -m 755 /app/roles/tools/package/image.sh /usr/local/bin/pegasus
ENV DENO_DIR=/deno DENO_NO_UPDATE_CHECK=1 OTEL_EXPORTER_OTLP_TIMEOUT=2000
USER pegasus
# Relative defaults such as data/replica are then below /data.
WORKDIR /
VOLUME /data
EXPOSE 34601 34801 34802 34803 34804 34805 34806 34807 34808 34900 34901 6379
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=10s --timeout=5s --start-period=30s --retries=3 \
  CMD if [ -f /data/onebox/onebox.json ]; then pegasus onebox status; else pegasus health; fi
ENTRYPOINT ["pegasus"]
CMD ["--help"]
