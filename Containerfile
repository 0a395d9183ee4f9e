# The image of Plumeria. tools/image builds this file without a registry. With one, run:
#
#   podman build -t plumeria .        or        docker build -t plumeria -f Containerfile .

# The release of Debian on which the packages are built.
ARG RELEASE=trixie

FROM docker.io/library/debian:${RELEASE}-slim AS build
COPY . /src
RUN /src/tools/deb -o /packages

# `--build-context packages=DIR` puts packages that exist already in the place of this stage.
FROM scratch AS packages
COPY --from=build /packages /

FROM docker.io/library/debian:sid-slim
ARG RELEASE
ARG PLUMERIA_MIRROR
# The mount points are new directories, because buildah leaves them out of the image.
RUN --mount=type=bind,source=tools,target=/tools --mount=type=bind,from=packages,target=/packages \
  /tools/install_in_image "$RELEASE" /packages/plumeria_*.deb /packages/plumeria-csi_*.deb
ENTRYPOINT ["plumeria"]
CMD ["--help"]
