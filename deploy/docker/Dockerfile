# syntax=docker/dockerfile:1
# From the root of the repository: docker build -f deploy/docker/Dockerfile -t raftmq:1.1.0 .
FROM rust:1.100-bookworm AS build
# RocksDB is compiled here; its bindings are made with libclang. Debian's version of the day will do.
# hadolint ignore=DL3008
RUN apt-get update \
 && apt-get install -y --no-install-recommends libclang-dev \
 && rm -rf /var/lib/apt/lists/*
WORKDIR /src
COPY . .
# scripts/rocksdb builds the RocksDB that the tests and the packages have, in a fraction of the time that cargo needs.
# /programs keeps the line numbers, for packaging/symbols.
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/src/target \
    --mount=type=cache,target=/root/.cache/raftmq \
    scripts/rocksdb \
 && scripts/build-shipped \
 && mkdir /programs \
 && cp target/shipped/mqbroker target/shipped/mqnamesrv target/shipped/mqadmin \
    target/shipped/mqstore target/shipped/mqbench target/shipped/mqverify /programs/ \
 && cp -r /programs /out \
 && strip --strip-debug /out/* \
 && packaging/licences >/out/NOTICE \
 && cp /etc/ssl/certs/ca-certificates.crt /out/

FROM debian:bookworm-slim
RUN useradd --uid 10001 --home-dir /var/lib/raftmq --create-home --shell /usr/sbin/nologin raftmq
RUN --mount=type=bind,from=build,source=/out,target=/tmp/out --mount=type=bind,target=/tmp/source \
    sh /tmp/source/deploy/docker/install /tmp/out
USER 10001
ENV HOME=/var/lib/raftmq ROCKETMQ_HOME=/opt/raftmq
# As in RocketMQ's image: `sh mqbroker`, `./mqadmin` and `../conf/broker.conf` are found from here.
WORKDIR /opt/raftmq/bin
VOLUME /var/lib/raftmq
# 9876 name server; 10911 and 10909 clients, 10 and 20 higher for a second and third set, 10912 other replicas, 5557 metrics and health,
# 10915 clients of externalAddress, 8081 gRPC, 8088 console
EXPOSE 9876 10909 10911 10919 10921 10929 10931 10912 5557 10915 8081 8088
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=5s --timeout=10s --retries=6 --start-period=10m CMD ["raftmq-health"]
ENTRYPOINT ["raftmq-entrypoint"]
CMD ["mqbroker", "--standalone"]
