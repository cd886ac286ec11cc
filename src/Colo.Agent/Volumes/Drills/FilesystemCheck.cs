using System.Diagnostics;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Fuse;

namespace Colo.Agent.Volumes;

/// <summary>Checks the content of a snapshot. It replays the journal in a <see cref="ScratchOverlay"/>, and confines the checker.</summary>
internal sealed class FilesystemCheck(IBlockDevice snapshot, Confinement confinement, ILogger log)
{
    private const int ReadBytes = 1 << 20, QueryExtents = 1024;
    private const long QueryBytes = 1 << 30;

    /// <summary>A checker prints a line for each damaged inode. The first ones are enough.</summary>
    private const int MaxOutputLength = 8 << 10, MaxQuoteLength = 300;

    /// <summary>Larger exit codes come from the shell, or from a signal.</summary>
    private const int MaxVerdictCode = 125;

    private const int Ext4MagicOffset = 1080;

    /// <summary>The mount ends with its namespace, even if the agent is killed.</summary>
    private const string MountXfs = """mount -n -t xfs -o loop,nouuid,nosuid,nodev,noexec "$1" /tmp 2>&1 && umount -n /tmp 2>&1""";

    private static readonly string[] ProgressLines =
    [
        "e2fsck ", "ERROR: Couldn't open /dev/null", "Pass ", "Phase ", "- ", "Cannot get host filesystem", "Repair may fail",
        "the image and the host",
    ];

    /// <exception cref="IOException">The snapshot cannot be read, or a program cannot run. That says nothing about the content.</exception>
    public async Task<CheckFilesystemReply> RunAsync(CheckFilesystemRequest request, CancellationToken token)
    {
        byte[] start = new byte[Math.Min(4096, snapshot.LengthBytes)];
        await ReadAsync(0, start);
        string? filesystem = request.IsRaw ? null
            : start.AsSpan().StartsWith("XFSB"u8) ? "xfs"
            : start.Length > Ext4MagicOffset && start.AsSpan(Ext4MagicOffset).StartsWith([(byte)0x53, (byte)0xef]) ? "ext4"
            : null;
        if (filesystem is null)
        {
            return new() { Verdict = await ReadAllAsync(token) ? FilesystemVerdict.OnlyReadable : FilesystemVerdict.Blank };
        }

        await using ScratchOverlay clone = new(snapshot);
        await using ServedFile file = ServedFile.Create(clone, log);
        (FilesystemVerdict verdict, string output) = filesystem == "ext4"
            ? await CheckExt4Async(file, token)
            : await CheckXfsAsync(file, request.MayMount, token);
        return clone.Failure is { } failure
            ? throw new IOException(failure)
            : new() { Verdict = verdict, Filesystem = filesystem, Findings = verdict == FilesystemVerdict.Corrupt ? Quote(output) : "" };
    }

    /// <summary>The first run also frees the files that were deleted but still open. A run that repairs would hide lost files.</summary>
    private async Task<(FilesystemVerdict, string)> CheckExt4Async(ServedFile file, CancellationToken token)
    {
        const int ErrorsRemain = 4;
        (int code, string output) = await RunConfinedAsync(file, ["e2fsck", "-p", "-E", "journal_only"], token);
        if (code < ErrorsRemain)
        {
            (code, output) = await RunConfinedAsync(file, ["e2fsck", "-f", "-n"], token);
        }

        return (code == 0 ? FilesystemVerdict.Sound : FilesystemVerdict.Corrupt, output);
    }

    /// <summary>Only a kernel can replay the log of XFS. Without that, xfs_repair reports damage that does not exist.</summary>
    private async Task<(FilesystemVerdict, string)> CheckXfsAsync(ServedFile file, bool mayMount, CancellationToken token)
    {
        string[] check = ["xfs_repair", "-n", "-f", "-P"];
        (int code, string output) = await RunConfinedAsync(file, check, token, endsAt: HasDirtyLog);
        if (!output.Contains("Phase 1", StringComparison.Ordinal))
        {
            throw new IOException($"xfs_repair has not begun its check: {Quote(output)}");
        }

        if (HasDirtyLog(output))
        {
            if (!mayMount)
            {
                return (FilesystemVerdict.NeedsMount, "");
            }

            (code, output) = await MountAsync(file, token);
            (code, output) = code == 0 ? await RunConfinedAsync(file, check, token) : (code, output);
        }

        return (code == 0 ? FilesystemVerdict.Sound : FilesystemVerdict.Corrupt, output);

        static bool HasDirtyLog(string printed) => printed.Contains("valuable metadata changes in a log", StringComparison.Ordinal);
    }

    /// <param name="endsAt">Kills the program as soon as its output fulfils this.</param>
    private async Task<(int Code, string Output)> RunConfinedAsync(
        ServedFile file, string[] command, CancellationToken token, Predicate<string>? endsAt = null)
    {
        try
        {
            await using ConfinedTool tool =
                await ConfinedTool.StartOnDiskAsync(confinement, command, file.Path, snapshot.LengthBytes, token);
            using StreamReader reader = new(tool.Output, leaveOpen: true);
            char[] buffer = new char[MaxOutputLength];
            string output = "";
            while (await reader.ReadAsync(buffer, token) is > 0 and var count)
            {
                output += new string(buffer, 0, Math.Min(count, MaxOutputLength - output.Length));
                if (endsAt?.Invoke(output) == true)
                {
                    return (1, output);
                }
            }

            int code = await tool.ExitCodeAsync(token);
            return code > MaxVerdictCode || (code != 0 && LacksMemory(output))
                ? throw new IOException($"{command[0]} has ended early with the code {code}. It may lack memory. {Quote(output)}")
                : (code, output);
        }
        catch (FillException e)
        {
            throw new IOException($"{command[0]} cannot run in the agent's sandbox: {e.Message}", e);
        }
    }

    private static bool LacksMemory(string output) =>
        output.Contains("Memory allocation failed", StringComparison.Ordinal)
        || output.Contains("Cannot allocate memory", StringComparison.Ordinal);

    private static async Task<(int Code, string Output)> MountAsync(ServedFile file, CancellationToken token)
    {
        ProcessStartInfo start = new("unshare", ["--mount", "--propagation=slave", "sh", "-c", MountXfs, "sh", file.Path])
        {
            UseShellExecute = false,
            RedirectStandardOutput = true,
        };
        start.Environment["LC_ALL"] = "C";
        using Process mount = Process.Start(start)!;
        await using CancellationTokenRegistration killer = token.Register(() => mount.Kill(entireProcessTree: true));
        string output = await mount.StandardOutput.ReadToEndAsync(token);
        await mount.WaitForExitAsync(token);

        // The kernel rejects a damaged log with EUCLEAN, EBADMSG, EINVAL or EIO. Other failures are those of the node.
        string[] ofContent = ["needs cleaning", "Bad message", "bad superblock", "can't read superblock"];
        return mount.ExitCode == 0 || ofContent.Any(text => output.Contains(text, StringComparison.Ordinal))
            ? (mount.ExitCode, output)
            : throw new IOException($"the node cannot mount the clone: {Quote(output)}");
    }

    /// <summary>The snapshot's copies compare each block with its checksum.</summary>
    /// <returns>False if the disk has only zeroes.</returns>
    private async Task<bool> ReadAllAsync(CancellationToken token)
    {
        byte[] buffer = new byte[ReadBytes];
        bool hasData = false;
        for (long offset = 0; offset < snapshot.LengthBytes;)
        {
            BlockRange rest = new(offset, Math.Min(QueryBytes, snapshot.LengthBytes - offset));
            List<BlockExtent> extents = [];
            bool isListed = await snapshot.GetExtentsAsync(rest, extents, QueryExtents) == BlockStatus.Ok && extents.Count > 0;
            foreach ((BlockRange range, ExtentKind kind) in isListed ? extents : [new(rest, ExtentKind.Data)])
            {
                for (; offset < range.End && !kind.HasFlag(ExtentKind.Zero); offset += ReadBytes)
                {
                    token.ThrowIfCancellationRequested();
                    Memory<byte> part = buffer.AsMemory(0, (int)Math.Min(ReadBytes, range.End - offset));
                    await ReadAsync(offset, part);
                    hasData = hasData || !part.Span.IsAllZero();
                }

                offset = range.End;
            }
        }

        return hasData;
    }

    private async Task ReadAsync(long offsetBytes, Memory<byte> buffer)
    {
        if (await snapshot.ReadAsync(offsetBytes, buffer) is not BlockStatus.Ok and var status)
        {
            throw new BlockIoException(status, "the snapshot's read", new(offsetBytes, buffer.Length));
        }
    }

    private static string Quote(string output) => Printable.Of(
        string.Join(
            ' ',
            output.Replace(ConfinedTool.OutputPath, "clone", StringComparison.Ordinal)
                .Split('\n', StringSplitOptions.RemoveEmptyEntries | StringSplitOptions.TrimEntries)
                .Where(line => !ProgressLines.Any(prefix => line.StartsWith(prefix, StringComparison.Ordinal)))),
        MaxQuoteLength);
}
