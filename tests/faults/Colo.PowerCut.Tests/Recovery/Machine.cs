using Colo.Contracts;
using Colo.Linux;
using Colo.Testing;

namespace Colo.PowerCut.Tests;

/// <summary>
/// Restores the files that survive a cut to their original paths. A disk keeps its inode and birth time, as after a real reboot.
/// </summary>
public sealed class Machine : IDisposable
{
    private readonly RecordedRun run;
    private readonly string keptDisks;
    private readonly Dictionary<string, string> disks = new(StringComparer.Ordinal);

    public Machine(RecordedRun run)
    {
        this.run = run;
        keptDisks = Path.Combine(run.Root, "keptDisks");
        Directory.CreateDirectory(keptDisks);
        foreach (string node in run.Nodes)
        {
            string disk = DiskOf(node);
            disks[disk] = Path.Combine(keptDisks, node);
            File.Move(disk, disks[disk]);
        }
    }

    public string DiskOf(string node) => Path.Combine(run.Root, node, "pool", RecordedRun.Uid, "disk.raw");

    /// <summary>Restores the pools and the record, and with <paramref name="withMemory"/> also tmpfs.</summary>
    public async Task RestoreAsync(
        IReadOnlyDictionary<string, CrashImage> nodes, CrashImage records, long certain, bool withMemory = false)
    {
        Clear();
        foreach ((string node, CrashImage image) in nodes)
        {
            string pool = Path.Combine(run.Root, node, "pool");
            string memory = Path.Combine(run.Root, node, "mem");
            await PutAsync(image, path => IsBelow(path, pool) || (withMemory && IsBelow(path, memory)));
        }

        await PutAsync(records, path => IsBelow(path, TracedAgents.RecordsOf(run.Root)));
        PutNewestRecord(certain);

        // The simulated boot must begin after the last change of these files.
        BootId.Began = TimeProvider.System.GetUtcNow();
    }

    public void Dispose() => Clear();

    private async Task PutAsync(CrashImage image, Func<string, bool> isWanted)
    {
        foreach ((string path, Inode file) in image.Entries().Where(e => isWanted(e.Key)))
        {
            if (file.IsDirectory)
            {
                Directory.CreateDirectory(path);
                continue;
            }

            if (disks.TryGetValue(path, out string? kept))
            {
                // A hard link keeps the inode even if recovery deletes the file.
                (await Tool.RunAsync("ln", kept, path)).EnsureSuccess();
            }

            await using (FileStream content = new(path, FileMode.OpenOrCreate, FileAccess.Write))
            {
                content.SetLength(0);
                await WriteAsync(content, image.Content(file), keepsHoles: path.EndsWith("/disk.sums", StringComparison.Ordinal));
            }

            if (image.ChangedTime(file) is { } nanoseconds)
            {
                File.SetLastWriteTimeUtc(path, DateTime.UnixEpoch.AddTicks(nanoseconds / TimeSpan.NanosecondsPerTick));
            }
        }
    }

    /// <param name="keepsHoles">A written page of zeroes would count as lost checksums, and could hide a false alarm.</param>
    private static async Task WriteAsync(FileStream file, ReadOnlyMemory<byte> content, bool keepsHoles)
    {
        const int PageBytes = 4096;
        file.SetLength(content.Length);
        for (int at = 0, step = keepsHoles ? PageBytes : content.Length; at < content.Length; at += step)
        {
            ReadOnlyMemory<byte> part = content[at..Math.Min(at + step, content.Length)];
            file.Position = at;
            await file.WriteAsync(!keepsHoles || part.Span.ContainsAnyExcept((byte)0) ? part : default);
        }
    }

    /// <summary>The test also wrote the record, outside the recording.</summary>
    private void PutNewestRecord(long certain)
    {
        VolumeRecordFile file = new(TracedAgents.RecordsOf(run.Root), RecordedRun.Uid);
        VolumeRecord? outside = run.Records.Where(r => r.Acknowledged <= certain).Select(r => r.Record).LastOrDefault();
        if (outside is not null && (file.Read()?.Revision ?? 0) < outside.Revision)
        {
            file.Delete();
            file.TryCreate(outside).Done.ShouldBeTrue();
        }
    }

    private void Clear()
    {
        foreach (string node in run.Nodes)
        {
            Empty(Path.Combine(run.Root, node, "pool"));
            Empty(Path.Combine(run.Root, node, "mem"));
        }

        Empty(TracedAgents.RecordsOf(run.Root));
    }

    private static void Empty(string directory)
    {
        if (Directory.Exists(directory))
        {
            Directory.Delete(directory, recursive: true);
        }

        Directory.CreateDirectory(directory);
    }

    private static bool IsBelow(string path, string directory) => path.StartsWith(directory + "/", StringComparison.Ordinal);
}
