using System.Security.Cryptography;
using System.Text;
using Colo.Agent.Volumes;
using Colo.Blocks;
using Colo.Replication;
using Colo.Testing;

namespace Colo.Agent.Tests;

public sealed class JournalFileTests : IDisposable
{
    private static readonly JournalOwner Owner = new("life", GenerationId.New());
    private static readonly BlockRange[] Ranges = [new(1L << 40, 512), new(0, 4096)];

    private readonly TempDirectory directory = new(onTmpfs: true);
    private readonly JournalFile journal;

    public JournalFileTests()
    {
        journal = new(directory.Path);
        journal.Replace(Owner, Ranges.AsSpan(..1));
        journal.Append(Ranges[1]);
    }

    public void Dispose()
    {
        journal.Dispose();
        directory.Dispose();
    }

    [Fact]
    public void Only_the_same_life_and_generation_read_a_journal()
    {
        using JournalFile next = new(directory.Path);

        next.Read(Owner).ShouldBe(Ranges);
        next.Read(Owner with { Life = "another" }).ShouldBeNull();
        next.Read(Owner with { Generation = GenerationId.New() }).ShouldBeNull();
    }

    [Theory]
    [InlineData(5)]
    [InlineData(16)]
    public async Task A_damaged_journal_counts_as_missing(int garbageBytes)
    {
        byte[] garbage = [.. Enumerable.Repeat(byte.MaxValue, garbageBytes)];
        await File.AppendAllBytesAsync(directory.File("lineage.journal"), garbage, TestContext.Current.CancellationToken);

        journal.Read(Owner).ShouldBeNull();
    }

    [Fact]
    public async Task A_journal_that_has_lost_any_part_counts_as_missing()
    {
        string path = directory.File("lineage.journal");
        byte[] whole = await File.ReadAllBytesAsync(path, TestContext.Current.CancellationToken);
        byte[] withZeroedRange = [.. whole];
        withZeroedRange.AsSpan(^32..^16).Clear();

        foreach (byte[] content in Enumerable.Range(0, whole.Length).Select(length => whole[..length]).Append(withZeroedRange))
        {
            await File.WriteAllBytesAsync(path, content, TestContext.Current.CancellationToken);
            journal.Read(Owner).ShouldBeNull($"{content.Length} bytes");
        }
    }

    [Fact]
    public async Task A_journal_of_format_1_counts_as_missing()
    {
        byte[] header = SHA256.HashData(Encoding.UTF8.GetBytes($"lineage.journal 1 {Owner.Generation} {Owner.Life}"));
        byte[] content = [.. header, .. BitConverter.GetBytes(0L), .. BitConverter.GetBytes(4096L)];
        await File.WriteAllBytesAsync(directory.File("lineage.journal"), content, TestContext.Current.CancellationToken);

        journal.Read(Owner).ShouldBeNull();
    }

    [Fact]
    public void A_journal_that_cannot_be_written_is_deleted()
    {
        File.CreateSymbolicLink(directory.File("lineage.journal.next"), "/dev/full");

        journal.Replace(Owner, Ranges);
        journal.Append(Ranges[0]);

        Directory.GetFiles(directory.Path).ShouldBeEmpty();
    }
}
