# `docker build -f Containerfile -t shanghai .` compiles the binary. `make image` brings its own stage `root` instead.
FROM rust:1.100-bookworm AS build
WORKDIR /source
COPY . .
RUN make build CARGO_TARGET_DIR=/target && scripts/image-root /target/optimised/shanghai /image

FROM scratch AS root
COPY --from=build /image /

FROM scratch
COPY --from=root /system /
COPY --from=root --chown=999:999 /writable /var
LABEL org.opencontainers.image.title=Shanghai
ENV PATH=/usr/bin \
    PGDATA=/var/lib/postgresql/data \
    PGPASSFILE=/tmp/pgpass \
    SHANGHAI_SQL_ADDR=0.0.0.0:5432 \
    SHANGHAI_HTTP_ADDR=0.0.0.0:5480 \
    SHANGHAI_SOCKET_DIR=/var/run/postgresql
USER 999:999
VOLUME /var/lib/postgresql
EXPOSE 5432 5434 5480
ENTRYPOINT ["shanghai-entrypoint"]
CMD ["shanghai", "start"]
