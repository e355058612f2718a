# One image for every service: the binary contains all programs, and the name in the command selects one.
#
# Built from the checkout's root: docker build -f infra/docker/Dockerfile -t plumbline .
#
# Dependencies are built in a layer of their own, which stays cached until a manifest or the lock file changes: the stage
# `manifests` reduces the checkout to those files. Unlike a cache mount, a layer can be shared with other builders
# (`--cache-to`, `--cache-from`).

FROM debian:bookworm-slim AS manifests
WORKDIR /plumbline
COPY . .
# The lock file, the manifests, and an empty target for each crate, because cargo requires one.
RUN set -eu; \
    mkdir /manifests; \
    find . \( -name Cargo.toml -o -name Cargo.lock \) -exec cp --parents -t /manifests {} +; \
    find . \( -path '*/src/lib.rs' -o -path '*/src/main.rs' -o -path '*/benches/*.rs' \) | while read -r target; do \
        mkdir -p "/manifests/${target%/*}"; \
        echo 'fn main() {}' >"/manifests/$target"; \
    done

FROM rust:1.95-bookworm AS dependencies
# The coordinator's protocol is generated from its definition, which imports files of the second package.
RUN apt-get update \
    && apt-get install -y --no-install-recommends protobuf-compiler libprotobuf-dev \
    && rm -rf /var/lib/apt/lists/*
WORKDIR /plumbline
ENV CARGO_PROFILE_DIST_DEBUG=none \
    CARGO_PROFILE_DIST_STRIP=symbols
COPY --from=manifests /manifests .
# The empty crates are removed, because they may look newer than the sources that follow.
RUN cargo build --profile dist --locked -p plumbline \
    && cargo clean --profile dist --workspace

FROM dependencies AS programs
COPY . .
RUN cargo build --profile dist --locked -p plumbline \
    && install -D -t /programs target/dist/plumbline \
    && for program in order inventory recommendation coordinator traces; do \
        ln -s plumbline "/programs/plumbline-$program"; \
    done

FROM debian:bookworm-slim
# Volumes mounted there take over the folder's owner.
RUN useradd --system --uid 10001 --no-create-home --home-dir /nonexistent --shell /usr/sbin/nologin plumbline \
    && install -d -o plumbline -g plumbline /var/lib/plumbline
COPY --from=programs /programs/ /usr/local/bin/
COPY infra/docker/ready /usr/local/bin/
USER plumbline
CMD ["plumbline", "--help"]
