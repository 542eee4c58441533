# For those who build with Docker. From the root of the repository:
#
#   docker build -f scripts/packaging/Dockerfile -t vault-redirector .
#
# scripts/image makes a smaller image, which is reproducible and has no shell.
FROM swift:6.3-bookworm AS build
WORKDIR /src
COPY . .
RUN scripts/build && strip -o /usr/bin/vault-redirector .build-release/release/vault-redirector

FROM debian:12-slim
RUN apt-get update \
  && apt-get install -y --no-install-recommends ca-certificates libcurl4 libssl3 \
  && rm -rf /var/lib/apt/lists/*
COPY --from=build /usr/bin/vault-redirector /usr/bin/
COPY scripts/packaging/debian/copyright /usr/share/doc/vault-redirector/
USER 65532:65532
EXPOSE 8080
ENTRYPOINT ["/usr/bin/vault-redirector"]
