using Colo.Blocks;
using Colo.Qcow2;
using Colo.Testing;

namespace Colo.Fuzz.Targets;

/// <summary>
/// A qcow2 image from anywhere: opened and read; written and emptied if it is a checkpoint buffer. It is rejected with a
/// <see cref="Qcow2Exception"/> or served within its bounds. A buffer without corruptions has none after our writes, and returns what was
/// written.
/// </summary>
internal sealed class Qcow2Target : IFuzzTarget
{
    public const string TargetName = "qcow2";

    private const int PieceBytes = 40_000;

    private long opened;
    private long sound;

    public string Name => TargetName;

    public string Summary => $"{opened} opened, {sound} of them sound checkpoint buffers and written";

    public void Run(byte[] input) => RunAsync(input).GetAwaiter().GetResult();

    public void Dispose()
    {
        // Holds nothing between two runs.
    }

    private async Task RunAsync(byte[] input)
    {
        try
        {
            await using (Qcow2Image image = Qcow2Image.Open(new MemoryImageFile(input, readOnly: true)))
            {
                opened++;
                await ReadAsync(image);
            }

            await WriteAsync(new MemoryImageFile(input, readOnly: false));
        }
        catch (Qcow2Exception)
        {
            // A damaged or foreign image is rejected in this way.
        }
    }

    private static async Task ReadAsync(Qcow2Image image)
    {
        byte[] piece = new byte[(int)Math.Min(PieceBytes, image.LengthBytes)];
        long last = image.LengthBytes - piece.Length;
        List<BlockExtent> extents = [];
        foreach (long offset in new[] { 0, last / 3, last / 2, last })
        {
            await image.ReadAsync(offset, piece);
            extents.Clear();
            BlockRange range = new(offset, piece.Length);
            if (!range.IsEmpty && await image.GetExtentsAsync(range, extents) == BlockStatus.Ok)
            {
                RequirePrefix(range, extents);
            }
        }

        BlockStatus pastEnd = await image.ReadAsync(image.LengthBytes, new byte[1]);
        Require(pastEnd == BlockStatus.InvalidArgument, $"a read past the end answers {pastEnd}");
    }

    private async Task WriteAsync(MemoryImageFile file)
    {
        await using Qcow2Image image = Qcow2Image.Open(file);
        bool isSound = new Qcow2References(file.Snapshot()).Corruptions.Count == 0;
        byte[] written = new byte[(int)Math.Min(5000, image.LengthBytes)];
        written.AsSpan().Fill(0xa5);
        byte[] read = new byte[written.Length];
        long last = image.LengthBytes - written.Length;
        foreach (long offset in new[] { 0, last / 2, last })
        {
            BlockStatus status = await image.WriteAsync(offset, written);
            if (status == BlockStatus.Ok && isSound)
            {
                status = await image.ReadAsync(offset, read);
                Require(status == BlockStatus.Ok && read.AsSpan().SequenceEqual(written), $"written, but read back {status}");
            }

            await image.WriteZeroesAsync(new BlockRange(offset, written.Length / 2));
        }

        await image.FlushAsync();
        if (isSound)
        {
            sound++;
            RequireSound(file);
            if (await image.MakeEmptyAsync() == BlockStatus.Ok && written.Length > 0)
            {
                Require(await image.ReadAsync(0, read) == BlockStatus.Ok && read.AsSpan().IsAllZero(), "emptied, but not empty");
                RequireSound(file);
            }
        }
    }

    private static void RequireSound(MemoryImageFile file)
    {
        List<string> corruptions = new Qcow2References(file.Snapshot()).Corruptions;
        Require(corruptions.Count == 0, "a sound image is corrupt after our writes: " + string.Join("; ", corruptions));
    }

    private static void RequirePrefix(BlockRange range, List<BlockExtent> extents)
    {
        long at = range.Offset;
        foreach (BlockExtent extent in extents)
        {
            Require(extent.Range.Offset == at && !extent.Range.IsEmpty && extent.Range.End <= range.End,
                $"extents of {range} have a gap at {at}");
            at = extent.Range.End;
        }

        Require(extents.Count > 0, $"no extents for {range}");
    }

    private static void Require(bool holds, string what)
    {
        if (!holds)
        {
            throw new FuzzFailureException(what);
        }
    }
}
