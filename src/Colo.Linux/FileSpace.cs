using Colo.Blocks;
using Colo.Linux.Native;
using Microsoft.Win32.SafeHandles;

namespace Colo.Linux;

/// <summary>Zeroes, discards and finds holes. The calls block, so they run on workers.</summary>
internal sealed class FileSpace(FileDescriptor descriptor, FileFacts facts)
{
    private const int PunchHole = Constants.FALLOC_FL_PUNCH_HOLE | Constants.FALLOC_FL_KEEP_SIZE;
    private const int ZeroRange = Constants.FALLOC_FL_ZERO_RANGE | Constants.FALLOC_FL_KEEP_SIZE;

    private readonly Lock checking = new();
    private readonly Lock seeking = new();
    private bool? reportsHoles;

    /// <summary>The last run of data that was found. SEEK_HOLE scans to the next hole, which is slow in a fragmented file.</summary>
    private BlockRange knownData;

    /// <summary>Zeroes a range with fallocate. Returns NotSupported and changes nothing if that is impossible.</summary>
    public BlockStatus ZeroFast(BlockRange range, RequestFlags flags)
    {
        if (!IsAligned(range))
        {
            return BlockStatus.NotSupported;
        }

        if ((flags & RequestFlags.MayUnmap) != 0)
        {
            BlockStatus punched = Clear(PunchHole, range);
            if (punched != BlockStatus.NotSupported)
            {
                return punched;
            }
        }

        // On a block device, the kernel may silently fall back to writing zeroes.
        return facts.IsBlockDevice && (flags & RequestFlags.FastOnly) != 0
            ? BlockStatus.NotSupported
            : Clear(ZeroRange, range);
    }

    /// <summary>Succeeds even if nothing can be freed, because a discard is a hint.</summary>
    public BlockStatus Discard(BlockRange range)
    {
        BlockRange inner = InnerBlocks(range);
        if (inner.IsEmpty)
        {
            return BlockStatus.Ok;
        }

        BlockStatus status = facts.IsBlockDevice ? descriptor.DiscardBlocks(inner) : Clear(PunchHole, inner);
        return status == BlockStatus.NotSupported ? BlockStatus.Ok : status;
    }

    /// <summary>Reports data if the file system cannot find holes reliably.</summary>
    public BlockStatus Map(BlockRange range, IList<BlockExtent> extents, int maxExtents)
    {
        bool findsHoles = ReportsHoles();
        long at = range.Offset;
        for (int found = 0; found < maxExtents && at < range.End; found++)
        {
            BlockExtent extent = findsHoles ? ExtentAt(at, range.End) : new BlockExtent(range, ExtentKind.Data);
            extents.Add(extent);
            at = extent.Range.End;
        }

        return BlockStatus.Ok;
    }

    /// <summary>Call this after a range may have become a hole. The larger part of the known data is kept.</summary>
    public void ForgetData(BlockRange range)
    {
        lock (seeking)
        {
            long before = Math.Clamp(range.Offset - knownData.Offset, 0, knownData.Length);
            long after = Math.Clamp(knownData.End - range.End, 0, knownData.Length);
            knownData = before > after ? new(knownData.Offset, before) : new(knownData.End - after, after);
        }
    }

    private BlockStatus Clear(int mode, BlockRange range)
    {
        BlockStatus status = descriptor.Allocate(mode, range);
        ForgetData(range);
        return status;
    }

    /// <summary>Returns the offset of the next hole, or a negative errno.</summary>
    private long FindHoleAfter(long at)
    {
        lock (seeking)
        {
            // The known run may have grown, so the search continues at its end.
            bool isKnown = at >= knownData.Offset && at < knownData.End;
            long hole = descriptor.Seek(isKnown ? knownData.End - 1 : at, Constants.SEEK_HOLE);
            if (isKnown && hole < knownData.End)
            {
                // Preallocated space counts as data only while its pages are cached.
                (isKnown, hole) = (false, descriptor.Seek(at, Constants.SEEK_HOLE));
            }

            if (hole > at)
            {
                knownData = BlockRange.FromTo(isKnown ? knownData.Offset : at, hole);
            }

            return hole;
        }
    }

    /// <summary>A check that could not run, for example on a full file system, is repeated at the next call.</summary>
    private bool ReportsHoles()
    {
        lock (checking)
        {
            reportsHoles ??= facts.IsBlockDevice ? false : HoleCheck.IsReliable(Path.GetDirectoryName(facts.Path)!);
            return reportsHoles ?? false;
        }
    }

    private BlockExtent ExtentAt(long at, long end)
    {
        long data = descriptor.Seek(at, Constants.SEEK_DATA);
        if (data > at || data == -Errno.ENXIO)
        {
            long holeEnd = data > at ? Math.Min(data, end) : end;
            return new BlockExtent(BlockRange.FromTo(at, holeEnd), ExtentKind.Hole | ExtentKind.Zero);
        }

        long hole = data == at ? FindHoleAfter(at) : end;
        if (hole <= at)
        {
            // The block was freed between the two calls. Reporting it as data is safe.
            hole = at + facts.PreferredBlockBytes;
        }

        return new BlockExtent(BlockRange.FromTo(at, Math.Min(hole, end)), ExtentKind.Data);
    }

    private bool IsAligned(BlockRange range) =>
        !facts.IsBlockDevice || ((range.Offset | range.Length) & (facts.LogicalBlockBytes - 1)) == 0;

    private BlockRange InnerBlocks(BlockRange range)
    {
        if (!facts.IsBlockDevice)
        {
            return range;
        }

        long mask = facts.LogicalBlockBytes - 1;
        long start = (range.Offset + mask) & ~mask;
        return BlockRange.FromTo(start, Math.Max(start, range.End & ~mask));
    }
}

/// <summary>Detects file systems that report written data as a hole until it is synced, as some FUSE file systems do.</summary>
internal static class HoleCheck
{
    private const int Length = 1 << 20;
    private const int Written = 512 << 10;

    /// <summary>Writes to the middle of a new file and seeks its first data. Returns null if the check cannot run.</summary>
    public static bool? IsReliable(string directory)
    {
        string path = Path.Combine(directory, $".holes-{Guid.NewGuid():N}");
        try
        {
            using SafeFileHandle file = PrivateFile.Create(path);
            RandomAccess.SetLength(file, Length);
            RandomAccess.Write(file, new byte[] { 1 }, Written);
            return Libc.Lseek(file.DangerousGetHandle().ToInt32(), 0, Constants.SEEK_DATA) is >= 0 and <= Written;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return null;
        }
        finally
        {
            _ = Libc.Unlink(path);
        }
    }
}
