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
}
