using Colo.Blocks;
using Colo.Nbd.Server;
using Colo.Nbd.Wire;
using Colo.Testing;

namespace Colo.Nbd.Tests.Server;

public sealed class ExclusiveAccessTests
{
    private const int Size = 1 << 20;

    [Fact]
    public async Task A_new_connection_is_answered_only_after_the_last_request_of_the_former_one_has_ended()
    {
        TaskCompletionSource write = new(TaskCreationOptions.RunContinuationsAsynchronously);
        TaskCompletionSource begun = new(TaskCreationOptions.RunContinuationsAsynchronously);
        MemoryDisk disk = new(Size)
        {
            Gate = (_, _) =>
            {
                begun.TrySetResult();
                return write.Task;
            },
        };
        NbdExport export = new("x", disk) { Access = new() };
        await using ServerFixture server = await ServerFixture.StartAsync(export);
        RawClient former = server.Connect().Greet().Go("x");
        former.Request(NbdCommand.Write, 1, 0, 512, payload: new byte[512]);
        await begun.Task;

        RawClient next = server.Connect().Greet();
        Task answered = Task.Run(() => next.Go("x"));
        former.ShouldBeClosed(afterAtMost: 512);
        answered.IsCompleted.ShouldBeFalse("the device still works on a request of the former connection");
        write.SetResult();
        await answered;
        next.ReadDisk(0, 512).Length.ShouldBe(512);
        export.Connections.Count.ShouldBe(1);
    }

    [Fact]
    public async Task A_connection_that_does_not_take_over_is_closed_by_a_takeover()
    {
        ExclusiveAccess access = new();
        NbdExport disk = new("disk", new MemoryDisk(Size)) { Access = access };
        NbdExport beside = new("beside", new MemoryDisk(Size)) { Access = access, TakesOver = false };
        await using ServerFixture server = await ServerFixture.StartAsync(new NbdExportTable(disk, beside));
        RawClient former = server.Connect().Greet().Go("disk");
        RawClient formerBeside = server.Connect().Greet().Go("beside");
        former.ReadDisk(0, 512).Length.ShouldBe(512, "it is still there");
        server.Connect().Greet().Go("disk").ReadDisk(0, 512).Length.ShouldBe(512);
        former.ShouldBeClosed();
        formerBeside.ShouldBeClosed();
    }
}
