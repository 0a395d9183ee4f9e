# The image of tools/image, for any system with a container engine and a registry:
#
#   podman build -t plumeria .        or        docker build -t plumeria -f Containerfile .
FROM docker.io/library/debian:trixie-slim AS build
COPY . /src
RUN /src/tools/deb --csi

FROM docker.io/library/debian:sid-slim
RUN --mount=type=bind,from=build,source=/src,target=/src \
  /src/tools/install_in_image trixie /src/build/release/package/*.deb
ENTRYPOINT ["plumeria"]
CMD ["--help"]
