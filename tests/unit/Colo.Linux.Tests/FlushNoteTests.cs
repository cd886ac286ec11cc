using Colo.Blocks;
using Colo.Testing;

namespace Colo.Linux.Tests;

public sealed class FlushNoteTests
{
    [Theory]
    [InlineData(false, false)]
    [InlineData(false, true)]
    [InlineData(true, false)]
    [InlineData(true, true)]
    public void Only_a_running_flush_counts_as_interrupted_for_the_next_process(bool isRunning, bool isDirectoryEmptied)
    {
        using TempDirectory directory = new(onTmpfs: true);
        FlushNote former = new(directory.File("note")), next = new(former.Path);
        former.Begin().End(hasLost: false);
        if (isDirectoryEmptied)
        {
            File.Delete(Directory.GetFiles(directory.Path).ShouldHaveSingleItem());
        }

        FlushNote.Flush? running = isRunning ? former.Begin() : null;
        former.Begin().End(hasLost: false);

        next.CheckInterruptedFlush(directory.Path);
        running?.End(hasLost: false);

        next.WasInterrupted.ShouldBe(isRunning);
        File.Exists(next.Path).ShouldBeFalse("no write was lost");
    }

    [Fact]
    public async Task A_disk_that_was_flushed_and_closed_has_no_failure_at_its_next_open()
    {
        using TempDirectory directory = new(onTmpfs: true);
        FlushNote note = new(directory.File("note"));
        await using (RawFile disk = RawFile.Create(directory.File("disk"), 8192, options: new() { FlushNote = note }))
        {
            (await disk.FlushAsync()).ShouldBe(BlockStatus.Ok);
        }

        FlushNote next = new(directory.File("note"));
        next.CheckInterruptedFlush(directory.File("disk"));
        (next.HasFailed, next.WasInterrupted).ShouldBe((false, false));
    }

    [Fact]
    public async Task A_FUA_write_to_a_deleted_disk_fails_and_is_noted()
    {
        using TempDirectory directory = new(onTmpfs: true);
        FlushNote note = new(directory.File("note"));
        await using RawFile disk = RawFile.Create(directory.File("disk"), 8192, options: new() { FlushNote = note });
        File.Delete(disk.Path);

        (await disk.WriteAsync(0, new byte[4096], RequestFlags.ForceUnitAccess)).ShouldBe(BlockStatus.IoError);

        note.HasFailed.ShouldBeTrue();
    }
}
