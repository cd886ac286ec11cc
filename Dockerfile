# The three images of ColoOperator from one file:
#
#   docker build --target operator -t REPOSITORY-operator:TAG .
#   docker build --target agent    -t REPOSITORY-agent:TAG .
#   docker build --target vm       -t REPOSITORY-vm:TAG .
#
# The scripts of `make release` produce all files: eng/release/debian.sh unpacks Debian's packages, and eng/release/programs.sh adds .NET
# and the programs. They run no code of the target's architecture, so `--platform linux/amd64,linux/arm64` needs no emulator.
# buildah 1.28 skips a stage that only a default names. Pass it PUBLISHED_FROM and the image's base with --build-arg.
#
# `make release` and tests/cluster use only the last stage of each image, on bases that they pass in. These stages must not contain RUN.

# These three only build. Nothing of them goes into an image. The first two match the release's workflow and eng/release/sdk.json.
ARG BUILD_IMAGE=docker.io/library/buildpack-deps:bookworm@sha256:c82cc01646f8d244ddc4f095488f261cef7634d445dc5829fc67215bbec98ab8
ARG SDK_IMAGE=mcr.microsoft.com/dotnet/sdk:11.0.100@sha256:2794448a07118a6eaf00f29ab5d2bf44928517ce5ff86505a63a69230374f599
ARG NODE_IMAGE=docker.io/library/node:26.13.1-bookworm-slim@sha256:5df79989ed685e09f0a98019db4cebfb22fb9df1a53c0161664a011f7ff6b0f1
# With `published`, nothing is compiled, and the programs come from artifacts/publish/{operator,agent,vm} in the build context.
ARG PUBLISHED_FROM=build
ARG RUNTIME_IMAGE=operator-base
ARG AGENT_BASE=agent-base
ARG VM_BASE=vm-base

FROM --platform=$BUILDPLATFORM ${SDK_IMAGE} AS sdk

FROM --platform=$BUILDPLATFORM ${NODE_IMAGE} AS node

FROM --platform=$BUILDPLATFORM ${BUILD_IMAGE} AS tools
COPY --from=sdk /usr/share/dotnet/ /usr/share/dotnet/
ENV DOTNET_CLI_TELEMETRY_OPTOUT=1 DOTNET_NOLOGO=1
WORKDIR /source
COPY eng/deps.sh eng/
RUN ln -s /usr/share/dotnet/dotnet /usr/bin/dotnet && eng/deps.sh release
COPY Directory.Build.props ./
COPY charts/ charts/
COPY eng/ eng/

FROM tools AS build
COPY --from=node /usr/local/ /usr/local/
COPY . .
ARG TARGETARCH
RUN ARCHITECTURES=$TARGETARCH eng/release/programs.sh && mv "artifacts/release-stages/$TARGETARCH/images" /publish

FROM scratch AS published
COPY artifacts/publish/ /publish/

FROM ${PUBLISHED_FROM} AS programs

FROM tools AS operator-debian
ARG TARGETARCH
ARG DEBIAN_MIRROR=""
RUN root=$(eng/release/debian.sh operator "$TARGETARCH") && mv "$root" /debian

FROM scratch AS operator-base
COPY --from=operator-debian /debian/ /
COPY --from=build /publish/dotnet/ /

FROM tools AS agent-debian
ARG TARGETARCH
ARG DEBIAN_MIRROR=""
RUN root=$(eng/release/debian.sh agent "$TARGETARCH") && mv "$root" /debian

FROM scratch AS agent-base
COPY --from=agent-debian /debian/ /
COPY --from=build /publish/dotnet/ /

FROM tools AS vm-debian
ARG TARGETARCH
ARG DEBIAN_MIRROR=""
ARG QEMU_VERSION=""
RUN root=$(eng/release/debian.sh vm "$TARGETARCH") && mv "$root" /debian

FROM scratch AS vm-base
COPY --from=vm-debian /debian/ /
COPY --from=build /publish/dotnet/ /

# The agent runs as root: it owns the disks in its pools and the sockets of the guests. The image also contains colo-keeper,
# and colo-backup, which runs as any user.
FROM ${AGENT_BASE} AS agent
LABEL org.opencontainers.image.title="colo-agent" \
      org.opencontainers.image.description="Holds the replicas of one node" \
      org.opencontainers.image.licenses="Apache-2.0"
# Diagnostics would write into a file system that is read-only.
ENV DOTNET_EnableDiagnostics=0 DOTNET_SYSTEM_GLOBALIZATION_INVARIANT=1
USER 0:0
WORKDIR /
COPY --from=programs /publish/agent/ /app/
EXPOSE 9540 9541 9542 9543
ENTRYPOINT ["dotnet", "/app/colo-agent.dll"]

# A guest is an x86 PC on every node, so QEMU emulates it on arm64.
# Both containers of a VM's pod use it: QEMU and its keeper. They start as root, to set up a tap device. QEMU then changes its user.
FROM ${VM_BASE} AS vm
LABEL org.opencontainers.image.title="colo-vm" \
      org.opencontainers.image.description="Runs one instance of a ProtectedVirtualMachine" \
      org.opencontainers.image.licenses="Apache-2.0 AND GPL-2.0-only"
ENV DOTNET_EnableDiagnostics=0 DOTNET_SYSTEM_GLOBALIZATION_INVARIANT=1
USER 0:0
WORKDIR /
COPY --from=programs /publish/vm/ /app/
ENTRYPOINT ["dotnet", "/app/colo-vm-keeper.dll"]

FROM ${RUNTIME_IMAGE} AS operator
LABEL org.opencontainers.image.title="colo-operator" \
      org.opencontainers.image.description="Drives the ReplicatedVolumes of a cluster" \
      org.opencontainers.image.licenses="Apache-2.0"
ENV DOTNET_EnableDiagnostics=0 DOTNET_SYSTEM_GLOBALIZATION_INVARIANT=1
# A number, not a name: runAsNonRoot can be checked, and no /etc/passwd is needed.
USER 65532:65532
WORKDIR /
COPY --from=programs /publish/operator/ /app/
EXPOSE 8080
ENTRYPOINT ["dotnet", "/app/colo-operator.dll"]
