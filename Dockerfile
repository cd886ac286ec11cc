# The three images of ColoOperator from one file:
#
#   docker build --target operator -t REPOSITORY-operator:TAG .
#   docker build --target agent    -t REPOSITORY-agent:TAG .
#   docker build --target vm       -t REPOSITORY-vm:TAG .
#
# A tag can be moved to another image. `make images` resolves the base images to digests. With `--platform linux/amd64,linux/arm64`, the
# programs are cross-compiled, and only the installation of packages needs an emulator.
#
# `make release` puts the last stage of each image on its own bases. These stages must not contain RUN.
#
# Without a registry, any image with the .NET 10 SDK, and any with its ASP.NET runtime, will do (made from Debian, say). The agent's
# also needs e2fsprogs, xfsprogs, mount, util-linux, qemu-utils, xz-utils, zstd, bzip2 and restic, or apt-get must be able to install them:
#
#   buildah bud --build-arg SDK_IMAGE=localhost/dotnet-sdk:10 --build-arg AGENT_RUNTIME_IMAGE=localhost/aspnet:10 --target agent .
#
# and where the programs are already built, nothing is compiled: PUBLISHED_FROM=published takes artifacts/publish/{operator,agent,vm}
# from the build context (`dotnet publish src/Colo.Agent -o artifacts/publish/agent` with the PUBLISH_OPTIONS below,
# and src/Colo.Keeper and src/Colo.Backup into the same folder).

ARG SDK_IMAGE=mcr.microsoft.com/dotnet/sdk:10.0
# Without a shell and without a package manager; a debug container brings both.
ARG RUNTIME_IMAGE=mcr.microsoft.com/dotnet/aspnet:10.0-noble-chiseled
# With a package manager, because the keeper runs mkfs and mount from the agent's image.
ARG AGENT_RUNTIME_IMAGE=mcr.microsoft.com/dotnet/aspnet:10.0-noble
ARG VM_BASE_IMAGE=docker.io/library/debian:trixie-slim
# backports, or an image that already has QEMU 11 or later, OVMF, iproute2, nftables, a shell and the .NET runtime
ARG QEMU_FROM=backports
# build | published
ARG PUBLISHED_FROM=build
ARG AGENT_BASE=agent-base
ARG VM_BASE=vm-base

FROM --platform=$BUILDPLATFORM ${SDK_IMAGE} AS build
WORKDIR /source
ENV DOTNET_CLI_TELEMETRY_OPTOUT=1 DOTNET_NOLOGO=1
ARG TARGETARCH
RUN case $TARGETARCH in amd64) target=x86_64 ;; arm64) target=aarch64 ;; *) echo "$TARGETARCH is not supported"; exit 1 ;; esac && \
    if [ "$target" = "$(uname -m)" ]; then package=gcc; else package=gcc-$(echo "$target" | tr _ -)-linux-gnu; fi && \
    { command -v "$target-linux-gnu-gcc" || { apt-get update && apt-get install -y --no-install-recommends "$package"; }; } && \
    ln -s "$(command -v "$target-linux-gnu-gcc")" /usr/bin/target-cc
COPY global.json Directory.Build.props Directory.Packages.props ./
COPY src/ src/
# A failover runs code that the process has never run before. Without ReadyToRun, the guest would wait while all of it is compiled.
ARG PUBLISH_OPTIONS="-c Release -p:PublishReadyToRun=true -p:RunAnalyzers=false -p:DebugType=none -p:UseAppHost=false"
RUN dotnet publish src/Colo.Operator/Colo.Operator.csproj $PUBLISH_OPTIONS -a $TARGETARCH -o /publish/operator
RUN dotnet publish src/Colo.Agent/Colo.Agent.csproj $PUBLISH_OPTIONS -a $TARGETARCH -o /publish/agent
RUN dotnet publish src/Colo.Keeper/Colo.Keeper.csproj $PUBLISH_OPTIONS -a $TARGETARCH -o /publish/agent
RUN dotnet publish src/Colo.Backup/Colo.Backup.csproj $PUBLISH_OPTIONS -a $TARGETARCH -o /publish/agent
RUN dotnet publish src/Colo.VmKeeper/Colo.VmKeeper.csproj $PUBLISH_OPTIONS -a $TARGETARCH -p:PluginCompiler=/usr/bin/target-cc -o /publish/vm

FROM scratch AS published
COPY artifacts/publish/ /publish/

FROM ${PUBLISHED_FROM} AS programs

FROM ${AGENT_RUNTIME_IMAGE} AS agent-base
USER 0:0
ARG CLAIM_TOOLS="mkfs.ext4 e2fsck resize2fs mkfs.xfs xfs_growfs blkid blockdev losetup mount findmnt fsfreeze"
ARG FILL_TOOLS="unshare setpriv prlimit qemu-img tar gzip xz zstd bzip2"
ARG BACKUP_TOOLS="restic"
RUN has_tools() { for tool in $CLAIM_TOOLS $FILL_TOOLS $BACKUP_TOOLS; do command -v "$tool" || return 1; done; } && \
    { has_tools || { apt-get update && apt-get install -y --no-install-recommends e2fsprogs xfsprogs mount util-linux \
      qemu-utils xz-utils zstd bzip2 restic && rm -rf /var/lib/apt/lists/* && has_tools; }; }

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

FROM ${AGENT_RUNTIME_IMAGE} AS dotnet

# Lockstep needs QEMU 11, and the same build on both nodes. Backports keep only their newest version. If this one is gone, the build
# fails and lists the version that you can pass instead.
FROM ${VM_BASE_IMAGE} AS backports
ARG QEMU_VERSION=1:11.1.4+ds-1~bpo13+2
RUN echo 'deb http://deb.debian.org/debian trixie-backports main' >/etc/apt/sources.list.d/backports.list && \
    apt-get update && \
    apt-get install -y --no-install-recommends iproute2 nftables libssl3t64 libstdc++6 ovmf libtcmalloc-minimal4t64 && \
    { apt-get install -y --no-install-recommends --target-release trixie-backports "qemu-system-x86=$QEMU_VERSION" || \
      { apt-cache madison qemu-system-x86; exit 1; }; } && \
    rm -rf /var/lib/apt/lists/*
COPY eng/release/qemu-system-x86_64 /usr/local/bin/
COPY --from=dotnet /usr/share/dotnet/ /usr/share/dotnet/
RUN ln -s /usr/share/dotnet/dotnet /usr/bin/dotnet

FROM ${QEMU_FROM} AS vm-base
RUN qemu-system-x86_64 --version && ip -Version && nft --version && dotnet --list-runtimes

# A guest is an x86 PC on every node, so QEMU emulates it on arm64.
# Both containers of a VM's pod use it: QEMU and its keeper. They run as root, because they create a tap device and connect it to a bridge.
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
