using System.Globalization;
using System.Net.Sockets;
using System.Text.RegularExpressions;
using Colo.Csi;
using Colo.Linux.Devices;
using Grpc.Core;
using static Colo.Agent.Csi.NodeErrors;

namespace Colo.Agent.Csi;

/// <summary>
/// The programs that use a volume's device or its mounts. They run in "colo-keeper tools". The agent never does this work itself, because
/// a thread that waits for the agent's own device would keep a killed agent from ending.
/// </summary>
/// <param name="key">The volume. While a program runs for it, even one that a former agent started, others fail with ABORTED.</param>
internal sealed partial class VolumeTools(string socketPath, string key)
{
    /// <summary>A filesystem that has stopped fails at once. One that is frozen or waits for its disk does not answer.</summary>
    private static readonly TimeSpan StoppedCheckTimeout = TimeSpan.FromSeconds(5);

    /// <summary>
    /// Only the flags that a mount has when it is created propagate to the kubelet's mount namespace. So the script makes a private mount
    /// read-only first, and binds that one. That step replaces all flags of the mount, so $3 must repeat them.
    /// </summary>
    private const string BindReadOnly = """
        private=$(mktemp -d) || exit
        mount --bind -o "$3" "$1" "$private" && mount --bind "$private" "$2"
        status=$?
        umount "$private"; rmdir "$private"
        exit $status
        """;

    /// <summary>
    /// Makes the repairs that need no decision. By default, that excludes freeing the files that were deleted but still open when the
    /// filesystem stopped. The numbers are e2fsck's codes for those files and for the attribute blocks that they share.
    /// Not every node has /dev/stdin.
    /// </summary>
    private const string RepairExt4 = """
        { echo '[problems]'; printf '%s = {\npreen_ok = true\n}\n' 0x010036 0x010037 0x01003c; } |
        E2FSCK_CONFIG=/proc/self/fd/0 e2fsck "$@"
        """;

    /// <summary>
    /// Ends the freeze that the note $3 records. It exits unless the device $2 is mounted at $1, because fsfreeze would then act on the
    /// node's own filesystem.
    /// </summary>
    private const string EndFreeze = """
        cd "$1" && [ "$(stat -c %Hd:%Ld .)" = "$(stat -c %Hr:%Lr "$2")" ] || { rm -f "$3"; echo 'it is not mounted' >&2; exit 1; }
        [ ! -e "$3" ] || fsfreeze --unfreeze . 2>/dev/null
        rm -f "$3"

        """;

    /// <summary>The freeze lasts until the agent removes $4. A freeze by a pod makes fsfreeze fail, and is left alone.</summary>
    private const string HoldFrozen = EndFreeze + """
        touch "$3" && fsfreeze --freeze . || { rm -f "$3"; exit 1; }
        touch "$4" && timeout 10 sh -c 'while [ -e "$1" ]; do sleep 0.01; done' sh "$4" || fault='the snapshot took longer than 10 s'
        fsfreeze --unfreeze . 2>/dev/null || fault='another program has thawed it early'
        rm -f "$3" "$4"
        [ -z "$fault" ] || { echo "$fault" >&2; exit 1; }
        """;

    private const string IoError = "Input/output error";

    /// <summary>An Event holds about a thousand characters.</summary>
    private const int MaxQuotedCharacters = 600;

    /// <returns>The source of the topmost mount at the path, or null if nothing is mounted there.</returns>
    public async Task<string?> MountedAtAsync(string path)
    {
        ToolReply reply = await TryRunAsync("findmnt", "--noheadings", "--raw", "--output", "SOURCE", "--mountpoint", path);
        return reply is { ExitCode: 1, Error: "" } ? null : Require("findmnt", reply).Split('\n')[^1];
    }

    public async Task<bool> IsMountedReadOnlyAsync(string path) =>
        (await TryRunAsync("findmnt", "--options", "ro", "--mountpoint", path)).ExitCode == 0;

    /// <returns>The type of the filesystem or other content, or an empty string if it is unknown or cannot be read.</returns>
    /// <remarks>Looks for the expected filesystem first, because its files can contain the signatures of other types.</remarks>
    public async Task<string> ProbeAsync(LoopDevice device, string expected)
    {
        return await FindAsync("--match-types", expected) == expected ? expected : await FindAsync();

        async Task<string> FindAsync(params string[] filter)
        {
            const int NothingFound = 2;
            ToolReply reply = await TryRunAsync(["blkid", "--probe", .. filter, "--match-tag", "TYPE", "--output", "value", device.Path]);
            return reply.ExitCode == NothingFound ? "" : Require("blkid", reply);
        }
    }

    /// <summary>Does not discard, because that would erase the mark of <see cref="FormatMark"/>.</summary>
    public Task FormatAsync(LoopDevice device, string filesystem, long lengthBytes)
    {
        // Any node may mount the volume later, so these are features of Linux 5.8. The tools' defaults follow newer kernels.
        const string XfsMetadata = "crc=1,finobt=1,reflink=1,rmapbt=0,bigtime=0,inobtcount=0", XfsInodes = "sparse=1,nrext64=0";
        const string Ext4Features = "none,has_journal,ext_attr,resize_inode,dir_index,filetype,extent,64bit,flex_bg,sparse_super,"
            + "large_file,huge_file,dir_nlink,extra_isize,metadata_csum";
        string size = string.Create(CultureInfo.InvariantCulture, $"{lengthBytes >> 10}k");
        return filesystem == VolumeCapabilities.Xfs
            ? RunAsync("mkfs.xfs", "-q", "-f", "-K", "-m", XfsMetadata, "-i", XfsInodes, "-d", "size=" + size, device.Path)
            : RunAsync("mkfs.ext4", "-q", "-F", "-b", "4096", "-m", "0", "-O", Ext4Features, "-E", "nodiscard", device.Path, size);
    }

    /// <summary>
    /// Also replays the journal. The kernel must not do that: it reads the filesystem's size before the replay, and so uses a wrong size
    /// after an interrupted growth. On Linux 6.1 the next growth then crashes the kernel.
    /// </summary>
    /// <returns>An excerpt of e2fsck's report, or null if it has corrected no error.</returns>
    public async Task<string?> RepairExt4Async(LoopDevice device, bool checksEverything)
    {
        const int ErrorsRemain = 4, NotFound = 127;
        ToolReply reply = await TryRunAsync("sh", "-c", RepairExt4, "sh", checksEverything ? "-pf" : "-p", device.Path);
        if (reply.ExitCode == NotFound)
        {
            throw CannotStart("e2fsck", reply.Error.Trim());
        }

        if (reply.ExitCode >= ErrorsRemain)
        {
            throw Error(StatusCode.Internal, $"The filesystem was not mounted, because e2fsck cannot repair it by itself: {Quote(reply)}");
        }

        return reply.ExitCode == 0 ? null : Quote(reply);
    }

    public async Task MountAsync(LoopDevice device, string path, string filesystem, IEnumerable<string> options)
    {
        await RunAsync("mkdir", "-p", path);

        // The superblock of ext4 can request a kernel panic at the first error, and another node may have written it.
        string defaults = filesystem == "ext4" ? "errors=remount-ro" : "defaults";
        string all = string.Join(',', options.Prepend(defaults));
        ToolReply reply = await TryRunAsync("mount", "-t", filesystem, "-o", all, device.Path, path);
        if (reply.ExitCode != 0 && await FindRejectedOptionAsync(path, filesystem, all) is { } rejected)
        {
            throw Error(
                StatusCode.InvalidArgument,
                $"{filesystem} rejects the mount option '{rejected}'. Correct mountOptions in the PersistentVolume and its StorageClass.");
        }

        Require($"mount -o {all}", reply);
    }

    /// <summary>After some errors, ext4 becomes read-only and XFS shuts down. Both stay so until they are mounted again.</summary>
    public async Task<bool> HasStoppedAsync(string path)
    {
        Task<bool> rejects = RejectsChangesAsync(path);
        return await Task.WhenAny(rejects, Task.Delay(StoppedCheckTimeout)) == rejects && await rejects;
    }

    /// <summary>
    /// Like <see cref="HasStoppedAsync"/>, for a filesystem that pods use. It writes only after a sign of an error, because a write into
    /// a full pool can itself stop the filesystem. It has no timeout.
    /// </summary>
    public async Task<bool> HasStoppedInUseAsync(string path, LoopDevice device, bool hasFailedWrite)
    {
        if ((await TryRunAsync("stat", path)).Error.Contains(IoError, StringComparison.Ordinal))
        {
            return true;
        }

        // Older kernels show a stopped ext4 as "ro", like one that an administrator has made read-only.
        (string[] mount, string[] filesystem) = await OptionsAtAsync(path);
        string errors = $"/sys/fs/ext4/{Path.GetFileName(device.Path)}/errors_count";
        bool isSuspect = hasFailedWrite || filesystem.Any(option => option is "emergency_ro" or "shutdown")
            || (filesystem is ["ro", ..] && File.Exists(errors) && (await File.ReadAllTextAsync(errors)).Trim() != "0");
        return isSuspect && mount is ["rw", ..] && await RejectsChangesAsync(path);
    }

    /// <summary>Makes a loop device as large as its file.</summary>
    public async Task GrowDeviceAsync(LoopDevice device, long lengthBytes)
    {
        // FUSE does not store a new size if a write overlaps the query.
        const int MaxQueries = 50;
        for (int query = 0; device.LengthBytes < lengthBytes; query++)
        {
            if (query == MaxQueries)
            {
                throw Error(StatusCode.Internal, $"{device.Path} has kept its size of {device.LengthBytes} bytes. Restart the pod.");
            }

            // Older kernels use the file size that they have cached. A query of the file's inode makes them read its attributes again.
            await RunAsync("losetup", "--list", "--output", "BACK-INO", device.Path);
            await RunAsync("losetup", "--set-capacity", device.Path);
        }

        // Newer kernels grow the device even if FUSE has not stored the size. Reads of the new space then fail.
        string[] readLastBlock =
            ["dd", $"if={device.Path}", "of=/dev/null", "bs=4k", "count=1", "iflag=direct,skip_bytes", $"skip={lengthBytes - 4096}"];
        for (int query = 0; await TryRunAsync(readLastBlock) is { ExitCode: not 0 } failure; query++)
        {
            if (query == MaxQueries)
            {
                throw Error(StatusCode.Internal, $"The new space of {device.Path} cannot be read yet: {Quote(failure)}");
            }

            await RunAsync("losetup", "--list", "--output", "BACK-INO", device.Path);
        }
    }

    /// <summary>The filesystem must be mounted. The kernel then grows it through its journal.</summary>
    public async Task GrowExt4Async(LoopDevice device, long lengthBytes)
    {
        ToolReply reply = await TryRunAsync("resize2fs", device.Path, string.Create(CultureInfo.InvariantCulture, $"{lengthBytes >> 10}K"));
        if (reply.ExitCode != 0 && reply.Error.Contains("Permission denied", StringComparison.Ordinal))
        {
            throw Error(
                StatusCode.FailedPrecondition,
                "The kernel grows a mounted ext4 only if it has no errors and the keeper's pod has the capability CAP_SYS_RESOURCE: "
                + Quote(reply));
        }

        // A filesystem that was made elsewhere may be larger already.
        if (!reply.Error.Contains("shrinking not supported", StringComparison.Ordinal))
        {
            Require("resize2fs", reply);
        }
    }

    public async Task GrowXfsAsync(string path, long lengthBytes)
    {
        // The first block size and count are those of the data section. With a lower count, xfs_growfs would shrink the filesystem.
        string[] geometry = (await RunAsync("xfs_growfs", "-n", path)).Split([' ', ',', '\n']);
        long blocks = lengthBytes / Number("bsize=");
        if (blocks > Number("blocks="))
        {
            await RunAsync("xfs_growfs", "-D", blocks.ToString(CultureInfo.InvariantCulture), path);
        }

        long Number(string label) => geometry.FirstOrDefault(word => word.StartsWith(label, StringComparison.Ordinal)) is { } found
            ? long.Parse(found.AsSpan(label.Length), CultureInfo.InvariantCulture)
            : throw Error(StatusCode.Internal, $"xfs_growfs did not print {label}.");
    }

    public async Task BindDirectoryAsync(string source, string target, bool isReadOnly)
    {
        await RunAsync("mkdir", "-p", target);
        if (!isReadOnly)
        {
            await RunAsync("mount", "--bind", source, target);
            return;
        }

        IEnumerable<string> flags = (await OptionsAtAsync(source)).Mount.Where(flag => flag is not ("rw" or "ro"));
        await RunAsync("sh", "-c", BindReadOnly, "sh", source, target, string.Join(',', flags.Append("ro")));
    }

    /// <summary>
    /// All pods get the same device, because a second one would have its own page cache and return old data. The kubelet enforces
    /// readOnly through the container's device permissions.
    /// </summary>
    public async Task BindDeviceAsync(LoopDevice device, string target)
    {
        await PinAsync(device);
        await RunAsync("mkdir", "-p", Path.GetDirectoryName(target)!);
        await RunAsync("touch", target);
        await RunAsync("mount", "--bind", device.Path, target);
    }

    /// <summary>A pod may have ended while it had the filesystem frozen. The filesystem would then never release its device.</summary>
    public Task ThawAsync(string path) => TryRunAsync("fsfreeze", "--unfreeze", path);

    /// <summary>Runs the program of a <see cref="FilesystemFreeze"/>.</summary>
    /// <returns>Null if the filesystem was frozen until the file <paramref name="held"/> was removed, or else the reason.</returns>
    public async Task<string?> HoldFrozenAsync(string path, LoopDevice device, string note, string held) =>
        await TryRunAsync("sh", "-c", HoldFrozen, "sh", path, device.Path, note, held) switch
        {
            { ExitCode: 0 } => null,
            { Error: "" } => "its program in the keeper's pod was killed",
            var failed => Quote(failed),
        };

    public Task EndFreezeAsync(string path, LoopDevice device, string note) =>
        TryRunAsync("sh", "-c", EndFreeze, "sh", path, device.Path, note);

    /// <summary>Writes the filesystem's dirty pages. An unmount does not, if another mount namespace has a copy of the mount.</summary>
    /// <remarks>Ignores errors of the device, because they must not prevent the unmount.</remarks>
    public Task SyncAsync(string path) => TryRunAsync("sync", "--file-system", path);

    /// <summary>Writes the device's dirty pages, and keeps them cached. Ignores errors of the device.</summary>
    public Task SyncAsync(LoopDevice device) => TryRunAsync("sync", device.Path);

    /// <summary>Any user of a loop device can make the kernel detach it at the last close. That would free its number too early.</summary>
    private Task PinAsync(LoopDevice device) => device.FindPins().Count > 0
        ? Task.CompletedTask
        : RunAsync("losetup", "--find", "--read-only", $"--sizelimit={LoopDevice.PinBytes}", device.Path);

    /// <summary>True only if the path is known to be missing, and its directory exists.</summary>
    public async Task<bool> IsMissingAsync(string path) =>
        await TryRunAsync("stat", path) is { ExitCode: not 0 } reply && reply.Error.Contains("No such file", StringComparison.Ordinal)
        && (await TryRunAsync("stat", Path.GetDirectoryName(path)!)).ExitCode == 0;

    /// <summary>Writes and drops the cached pages, as the last close would without a pin. Ignores errors of the device.</summary>
    public Task FlushCacheAsync(LoopDevice device) => TryRunAsync("blockdev", "--flushbufs", device.Path);

    /// <param name="evenIfBusy">For a device that only gives errors.</param>
    public async Task UnmountAsync(string path, bool evenIfBusy)
    {
        while (await MountedAtAsync(path) is not null)
        {
            await RunAsync(["umount", "--no-canonicalize", .. evenIfBusy ? ["--lazy"] : Array.Empty<string>(), path]);
        }
    }

    /// <summary>Removes a file or an empty directory.</summary>
    public Task RemoveAsync(string path) => RunAsync("rm", "--dir", "--force", path);

    public Task DetachAsync(LoopDevice device) => RunAsync("losetup", "--detach", device.Path);

    /// <summary>Fails while a process has the device open.</summary>
    public Task DetachUnusedAsync(LoopDevice device) => RunAsync(ToolRequest.DetachUnused, device.Path);

    public async Task<VolumeUsage[]> UsageAsync(string path) =>
        (await RunAsync("stat", "--file-system", "--format=%S %b %f %a %c %d", path)).Split(' ')
            .Select(number => long.Parse(number, CultureInfo.InvariantCulture)).ToArray()
            is [var blockBytes, var blocks, var free, var available, var inodes, var freeInodes]
            ?
            [
                new()
                {
                    Unit = VolumeUsage.Types.Unit.Bytes,
                    Total = blocks * blockBytes, Used = (blocks - free) * blockBytes, Available = available * blockBytes,
                },
                new() { Unit = VolumeUsage.Types.Unit.Inodes, Total = inodes, Used = inodes - freeInodes, Available = freeInodes },
            ]
            : throw Error(StatusCode.Internal, "stat did not print six numbers.");

    /// <summary>Sets the root's access time twice, because ext4 notices an aborted journal only during the next change.</summary>
    private async Task<bool> RejectsChangesAsync(string path)
    {
        string error = (await TryRunAsync("touch", "-a", "--no-create", path, path)).Error;
        return error.Contains("Read-only file system", StringComparison.Ordinal) || error.Contains(IoError, StringComparison.Ordinal);
    }

    /// <summary>The options of the topmost mount at the path, and those that all mounts of its filesystem share.</summary>
    private async Task<(string[] Mount, string[] Filesystem)> OptionsAtAsync(string path)
    {
        string mounts = await RunAsync("findmnt", "--noheadings", "--raw", "--output", "VFS-OPTIONS,FS-OPTIONS", "--mountpoint", path);
        string[] columns = mounts.Split('\n')[^1].Split(' ');
        return (columns[0].Split(','), columns[^1].Split(','));
    }

    /// <summary>
    /// The kernel names a wrong option only in its log. But it parses the options before it opens the device. So a mount of /dev/null,
    /// which always fails, gives another error with a wrong option.
    /// </summary>
    private async Task<string?> FindRejectedOptionAsync(string path, string filesystem, string options)
    {
        string usual = await ErrorWithAsync("defaults");
        foreach (string option in MountOption().Matches(options).Select(match => match.Value))
        {
            if (await ErrorWithAsync(option) != usual)
            {
                return option;
            }
        }

        return null;

        async Task<string> ErrorWithAsync(string option) =>
            (await TryRunAsync("mount", "-t", filesystem, "-o", option, "/dev/null", path)).Error;
    }

    /// <summary>A quoted value, such as an SELinux context, can contain commas.</summary>
    [GeneratedRegex("""("[^"]*"|[^,])+""", RegexOptions.ExplicitCapture, matchTimeoutMilliseconds: 1000)]
    private static partial Regex MountOption();

    private async Task<string> RunAsync(params string[] command) => Require(command[0], await TryRunAsync(command));

    private static string Require(string program, ToolReply reply) => reply.ExitCode == 0
        ? reply.Output.Trim()
        : throw Error(StatusCode.Internal, $"{program} failed with exit code {reply.ExitCode}: {Quote(reply)}");

    private static string Quote(ToolReply reply)
    {
        string text = string.Join(' ', $"{reply.Error} {reply.Output}".Split((char[]?)null, StringSplitOptions.RemoveEmptyEntries));

        // e2fsck names the reason of a failure last.
        const int Half = MaxQuotedCharacters / 2;
        return text.Length <= MaxQuotedCharacters ? text : $"{text[..Half]} ... {text[^Half..]}";
    }

    /// <summary>Has no timeout, because the program cannot be stopped while it waits for the device.</summary>
    private async Task<ToolReply> TryRunAsync(params string[] command)
    {
        ToolReply reply;
        try
        {
            using Socket runner = DescriptorSocket.CreateSocket();
            await runner.ConnectAsync(new UnixDomainSocketEndPoint(socketPath));
            await runner.SendAsync(new ToolRequest(key, command).ToBytes());
            byte[] message = new byte[ToolRequest.MaxMessageBytes];
            int length = await runner.ReceiveAsync(message);
            reply = ToolReply.Parse(message.AsSpan(0, length));
        }
        catch (Exception e) when (e is SocketException or InvalidDataException)
        {
            throw Error(
                StatusCode.Unavailable,
                $"colo-keeper does not answer on {socketPath}, so {command[0]} cannot run. Check the keeper's pod on this node.");
        }

        return reply.Outcome switch
        {
            ToolOutcome.Exited => reply,
            ToolOutcome.Busy => throw Error(StatusCode.Aborted, $"An earlier call for this volume has not ended: {reply.Error}."),
            _ => throw CannotStart(command[0], reply.Error),
        };
    }

    private static RpcException CannotStart(string program, string reason) => Error(
        StatusCode.FailedPrecondition,
        $"{program} cannot be started in the keeper's pod on this node ({reason}). Use an agent image that contains it.");
}
