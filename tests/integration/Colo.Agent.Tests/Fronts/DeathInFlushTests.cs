using Colo.Blocks;
using Colo.Contracts;
using Colo.Linux;
using Colo.Nbd.Client;
using Colo.Testing;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests.Fronts;

/// <summary>What the users of a degraded primary see after its agent has died in a flush.</summary>
[Trait("Run", "rare")]
public sealed class DeathInFlushTests(FrontNodes nodes) : IClassFixture<FrontNodes>
{
    [Theory]
    [InlineData(true, true, BlockStatus.IoError)]
    [InlineData(false, true, BlockStatus.IoError)]
    [InlineData(true, false, BlockStatus.Ok)]
    public async Task A_pod_or_guest_that_stayed_connected_cannot_read_if_the_flush_failed(bool isPod, bool fails, BlockStatus expected)
    {
        string uid = await nodes.CreateAsync("a", "b");
        await using IBlockDevice user = isPod
            ? await nodes.OpenGrantedAsync("x", uid)
            : await NbdClient.ConnectAsync(nodes.B.GuestUri(uid));
        await nodes.B.Client.ReleaseAsync(new ReleaseRequest { Volume = Ref(uid, 1) });
        (await user.FillAsync(0xaa)).ShouldBe(BlockStatus.Ok);
        nodes.Record(uid).SecondaryState.ShouldBe(SecondaryState.Stale);

        await nodes.A.KillInFlushAsync(uid);
        if (fails)
        {
            new FlushNote(NoteOf(nodes.A, uid)).SetFailed();
        }

        await nodes.A.StartAsync();

        (await user.ReadAsync(0, new byte[4096]).BoundedAsync()).ShouldBe(expected);
        (await user.FlushAsync().BoundedAsync()).ShouldBe(expected);
    }

    [Theory]
    [InlineData("v@7", false)]
    [InlineData("v", true)]
    public async Task A_guest_that_reconnects_can_neither_read_nor_flush(string export, bool wasSlow)
    {
        using TempDirectory directory = new(onTmpfs: true);
        string[] strace = ["strace", "-I1", "-D", "-f", "-qq", "-o", "/dev/null", "-e", "trace=syncfs", "-e", "inject=syncfs:error=EIO"];
        await using AgentUnderTest agent = await AgentUnderTest.StartUnderAsync(strace, "a", directory.Path, directory.File("arbiter"));
        new VolumeRecordFile(directory.File("arbiter"), "v").TryCreate(new("v", 1, "a", "", SecondaryState.None)).Done.ShouldBeTrue();
        await agent.Client.PrepareAsync(Request("v", 1, Role.Primary));
        string uri = $"nbd+unix:///{export}?socket={agent.GuestSocket("v")}";
        await using NbdClientDevice before = await NbdClient.ConnectAsync(uri);
        (await before.FillAsync(0xaa)).ShouldBe(BlockStatus.Ok);

        await agent.KillInFlushAsync("v");
        await (wasSlow ? File.WriteAllTextAsync(NoteOf(agent, "v"), "") : Task.CompletedTask);
        await agent.StartAsync();
        await agent.Client.PrepareAsync(Request("v", 1, Role.Primary));

        await using NbdClientDevice guest = await NbdClient.ConnectAsync(uri);
        (await guest.ReadAsync(0, new byte[4096]).BoundedAsync()).ShouldBe(BlockStatus.IoError);
        (await guest.FlushAsync().BoundedAsync()).ShouldBe(BlockStatus.IoError);
    }

    private static string NoteOf(AgentUnderTest agent, string uid) => Path.Combine(agent.BufferDirectory, agent.Node, uid, "flush.slow");
}
