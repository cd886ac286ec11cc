using System.Globalization;
using System.Text.RegularExpressions;

namespace Colo.PowerCut.Tests;

/// <summary>
/// Tracks when each recorded change becomes durable. Syncing a file makes its content durable, but not its name. Syncing a directory makes
/// its names durable, but not their content.
/// </summary>
public sealed partial class RecordedFiles
{
    private readonly string[] roots;
    private readonly Dictionary<string, Inode> live = new(StringComparer.Ordinal);
    private int inodes;

    /// <param name="directories">Files outside these directories are ignored.</param>
    public RecordedFiles(IReadOnlyList<string> directories)
    {
        roots = [.. directories.Select(d => d + "/")];
        foreach (string root in directories)
        {
            live[root] = new Inode(++inodes, isDirectory: true); // made before the recording began
        }
    }

    /// <summary>By full path.</summary>
    public Dictionary<string, List<NameVersion>> Names { get; } = new(StringComparer.Ordinal);

    /// <summary>The starts and ends of all syncs, ordered by their ends.</summary>
    public List<FlushPoint> FlushPoints { get; } = [];

    public int Changes { get; private set; }

    public void Apply(SystemCallLog log)
    {
        foreach (SystemCall call in log.Calls)
        {
            Apply(call);
        }
    }

    /// <summary>Removes syncs from the recording, to simulate a bug in the agent.</summary>
    public void ForgetSyncs(Func<string, FileChange, bool> contents, Func<string, bool> names)
    {
        foreach ((string path, List<NameVersion> versions) in Names)
        {
            foreach (NameVersion version in versions)
            {
                version.DurableFrom = names(path) ? SystemCall.Never : version.DurableFrom;
                foreach (FileChange change in version.Target?.Changes.Where(c => c.Kind != ChangeKind.SetLength && contents(path, c)) ?? [])
                {
                    change.DurableFrom = SystemCall.Never;
                }
            }
        }
    }

    private void Apply(SystemCall call)
    {
        string[] a = call.Arguments;
        switch (call.Name)
        {
            case "openat" when call.Succeeded && InRoot(StraceLog.Text(a[1])) is { } path:
                Open(path, a[2], call);
                break;
            // strace cannot read a thread that is killed as it enters a call. It then prints another call's arguments, with a bare address.
            case "pwrite64" when call.End == SystemCall.Never && a[1].StartsWith("0x", StringComparison.Ordinal):
                break;
            case "pwrite64" when FileOf(a[0]) is { } file:
                Change(file, call, ChangeKind.Write, Number(a[3]), Taken(StraceLog.Bytes(a[1]), call));
                break;
            case "pwritev2" or "pwritev" when FileOf(a[0]) is { } file:
                FileChange written = Change(file, call, ChangeKind.Write, Number(a[3]), Taken(Gathered(a[1]), call));
                written.DurableFrom = a is [_, _, _, _, var flags] && flags.Contains("RWF_DSYNC", StringComparison.Ordinal)
                    ? call.End : SystemCall.Never;
                break;
            case "ftruncate" when FileOf(a[0]) is { } file && MayHaveHappened(call):
                Change(file, call, ChangeKind.SetLength, Number(a[1]), []);
                break;
            case "fallocate" when FileOf(a[0]) is { } file && MayHaveHappened(call):
                bool empties = a[1].Contains("PUNCH_HOLE", StringComparison.Ordinal)
                    || a[1].Contains("ZERO_RANGE", StringComparison.Ordinal);
                empties.ShouldBeTrue($"fallocate {a[1]} is not modelled");
                Change(file, call, ChangeKind.Zero, Number(a[2]), [], Number(a[3]));
                break;
            case "fsync" or "fdatasync" when call.Succeeded && FileOf(a[0]) is { } file:
                Sync(file, StraceLog.PathOf(a[0])!, call);
                break;
            case "rename" when MayHaveHappened(call) && InRoot(StraceLog.Text(a[0])) is { } from:
                string to = StraceLog.Text(a[1]);
                Name(to, live.GetValueOrDefault(from), call);
                Name(from, null, call);
                break;
            case "unlink" or "rmdir" when MayHaveHappened(call) && InRoot(StraceLog.Text(a[0])) is { } path:
                Name(path, null, call);
                break;
            case "mkdir" when MayHaveHappened(call) && InRoot(StraceLog.Text(a[0])) is { } path:
                Name(path, new Inode(++inodes, isDirectory: true), call);
                break;
            case "statx" when call.Succeeded && FileOf(a[0]) is { } file && Modified().Match(a[^1]) is { Success: true } time:
                file.ChangedTimes.Add((call.End, (Number(time.Groups["s"].Value) * 1_000_000_000) + Number(time.Groups["n"].Value)));
                break;
            case "syncfs":
                // After a crash, the agent calls it only to learn of a failed writeback. It must not rely on it for durability.
                break;
            default:
                RefuseWhatIsNotModelled(call);
                break;
        }
    }

    private void Open(string path, string flags, SystemCall call)
    {
        if (!live.TryGetValue(path, out Inode? file))
        {
            if (flags.Contains("O_DIRECTORY", StringComparison.Ordinal))
            {
                // The directory existed before the recording.
                live[path] = new Inode(++inodes, isDirectory: true);
                return;
            }

            if (!flags.Contains("O_CREAT", StringComparison.Ordinal))
            {
                return;
            }

            file = new Inode(++inodes, isDirectory: false);
            Name(path, file, call);
        }

        if (flags.Contains("O_TRUNC", StringComparison.Ordinal))
        {
            Change(file, call, ChangeKind.SetLength, 0, []);
        }
    }

    private FileChange Change(Inode file, SystemCall call, ChangeKind kind, long offset, byte[] data, long? length = null)
    {
        FileChange change = new(kind, offset, length ?? data.Length, data, call.Begin, call.End);
        file.Changes.Add(change);
        Changes++;
        return change;
    }

    private void Name(string path, Inode? target, SystemCall call)
    {
        if (!Names.TryGetValue(path, out List<NameVersion>? versions))
        {
            Names[path] = versions = [];
        }

        versions.Add(new(target, call.Begin, call.End));
        if (target is null)
        {
            live.Remove(path);
        }
        else
        {
            live[path] = target;
        }
    }

    private void Sync(Inode file, string path, SystemCall call)
    {
        FlushPoints.AddRange([new(call.Begin, IsEnd: false, path), new(call.End, IsEnd: true, path)]);
        foreach (FileChange change in file.Changes.Where(c => c.End < call.Begin && c.DurableFrom == SystemCall.Never))
        {
            change.DurableFrom = call.End;
        }

        foreach ((string name, List<NameVersion> versions) in Names)
        {
            bool counts = file.IsDirectory && Path.GetDirectoryName(name) == path;
            foreach (NameVersion version in counts ? versions.Where(v => v.End < call.Begin && v.DurableFrom == SystemCall.Never) : [])
            {
                version.DurableFrom = call.End;
            }
        }
    }

    /// <summary>An unknown call that changes a file would invalidate every result.</summary>
    private void RefuseWhatIsNotModelled(SystemCall call)
    {
        if (call.Name is "openat" or "statx" or "pwrite64" or "pwritev" or "pwritev2" or "fsync" or "fdatasync"
            or "rename" or "unlink" or "rmdir"
            or "mkdir" or "ftruncate" or "fallocate")
        {
            return;
        }

        bool touches = call.Arguments.Any(a => FileOf(a) is not null || (a.StartsWith('"') && InRoot(StraceLog.Text(a)) is not null));
        (touches && MayHaveHappened(call)).ShouldBeFalse($"{call.Name} changes a recorded file and is not modelled");
    }

    private Inode? FileOf(string descriptor) => StraceLog.PathOf(descriptor) is { } path ? live.GetValueOrDefault(path) : null;

    private string? InRoot(string path) => Array.Exists(roots, r => path.StartsWith(r, StringComparison.Ordinal)) ? path : null;

    private static bool MayHaveHappened(SystemCall call) => call.Succeeded || call.End == SystemCall.Never;

    /// <summary>Returns the bytes that were written. A call that never returned may have written all of them.</summary>
    private static byte[] Taken(byte[] data, SystemCall call) =>
        call.End == SystemCall.Never ? data : data[..(int)Math.Clamp(call.Result, 0, data.Length)];

    private static byte[] Gathered(string vectors) => [.. Base().Matches(vectors).SelectMany(m => StraceLog.Bytes(m.Groups["data"].Value))];

    private static long Number(string text) => long.Parse(text, CultureInfo.InvariantCulture);

    [GeneratedRegex(@"iov_base=(?<data>""(\\x[0-9a-f]{2})*"")", RegexOptions.ExplicitCapture, 10_000)]
    private static partial Regex Base();

    [GeneratedRegex(@"stx_mtime=\{tv_sec=(?<s>-?\d+), tv_nsec=(?<n>\d+)", RegexOptions.ExplicitCapture, 1000)]
    private static partial Regex Modified();
}
