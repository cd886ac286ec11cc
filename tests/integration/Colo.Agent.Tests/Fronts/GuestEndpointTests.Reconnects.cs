using System.Text.RegularExpressions;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Fronts;
using Colo.Nbd.Client;
using Colo.Testing;

namespace Colo.Agent.Tests.Fronts;

// Guests that lose their connection with the agent of node a, and reconnect.
public sealed partial class GuestEndpointTests
{
    private const string Wrote = "wrote 4096/4096";
    private const string WriteFailed = "write failed: Input/output error";

    [Theory]
    [InlineData("", true, WriteFailed)]
    [InlineData("", false, Wrote)]
    public async Task A_QEMU_that_reconnects_after_a_failover_continues_unless_writes_are_lost(string token, bool isForced, string result)
    {
        string uid = await nodes.CreateAsync("b", "a");
        await nodes.SwitchOverAsync(uid);
        await using RunningTool guest = StartQemu("a", uid, token);
        (await RunAsync(guest, "write -P 0x11 0 4k")).ShouldContain(Wrote);

        await nodes.A.KillAsync();
        await nodes.FailOverAsync(uid, isForced);
        await nodes.A.StartAsync();
        await nodes.AttachAsync(uid);

        // A tool or a restarted guest is served, and does not take the place of the former guest.
        await Guest.ExpectAsync(UriOn("a", uid), 0x11, "0", "4k");
        (await RunAsync(guest, "write -P 0xaa 0 4k")).ShouldContain(result);
        await Guest.ExpectAsync(UriOn("a", uid), isForced ? (byte)0x11 : (byte)0xaa, "0", "4k");
    }

    [Fact, Trait("Run", "rare")]
    public Task A_QEMU_that_reconnects_with_a_token_fails_after_a_forced_failover() =>
        A_QEMU_that_reconnects_after_a_failover_continues_unless_writes_are_lost("@7", true, WriteFailed);

    [Fact]
    public async Task A_replaced_QEMU_that_reconnects_fails_and_its_successor_continues()
    {
        string uid = await nodes.CreateAsync("b", "a");
        await using RunningTool former = StartQemu("a", uid);
        (await RunAsync(former, "write -P 0x11 0 4k")).ShouldContain(Wrote);
        await nodes.A.KillAsync();
        await using NbdClientDevice successor = await NbdClient.ConnectAsync(UriOn("b", uid));
        (await successor.FillAsync(0xbb)).ShouldBe(BlockStatus.Ok);

        await nodes.A.StartAsync();

        (await RunAsync(former, "write -P 0xaa 0 4k")).ShouldContain(WriteFailed);
        await successor.ShouldHoldAsync(0xbb);
        (await successor.FillAsync(0xcc)).ShouldBe(BlockStatus.Ok);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_QEMU_that_reconnects_after_a_pod_has_used_the_volume_fails()
    {
        string uid = await nodes.CreateAsync("b", "a");
        await using RunningTool guest = StartQemu("a", uid);
        (await RunAsync(guest, "write -P 0x11 0 4k")).ShouldContain(Wrote);
        await nodes.A.KillAsync();
        await using (IVolumeFront pod = await nodes.OpenGrantedAsync("x", uid))
        {
            (await pod.FillAsync(0xbb)).ShouldBe(BlockStatus.Ok);
        }

        nodes.Change(uid, record => record with { Consumers = [] });
        await nodes.A.StartAsync();

        (await RunAsync(guest, "write -P 0xaa 0 4k")).ShouldContain(WriteFailed);
        await Guest.ExpectAsync(UriOn("a", uid), 0xbb, "0", "4k");
    }

    [Theory, Trait("Run", "rare")]
    [InlineData("revert", WriteFailed)]
    [InlineData("pod", WriteFailed)]
    [InlineData("nothing", Wrote)]
    public async Task A_QEMU_that_connected_while_the_record_was_unreadable_fails_after_an_overwrite(string overwrite, string result)
    {
        string uid = await nodes.CreateAsync("a", "b");
        string record = new VolumeRecordFile(nodes.A.ArbiterDirectory, uid).Path;
        await nodes.A.KillAsync();
        byte[] readable = await File.ReadAllBytesAsync(record);
        await File.WriteAllTextAsync(record, "unreadable");
        await nodes.A.StartAsync();
        await using RunningTool guest = StartQemu("a", uid);
        await Eventually.TrueAsync(async () => (await nodes.A.StatusAsync(uid)).GuestConnections > 0, "the guest has a link");
        await File.WriteAllBytesAsync(record, readable);
        (await RunAsync(guest, "write -P 0x11 0 4k")).ShouldContain(Wrote);

        await nodes.A.KillAsync();
        if (overwrite == "revert")
        {
            VolumeFill revert = VolumeFill.Reverting(SnapshotIdentity.IdOf(1), 1) with { State = FillState.Complete };
            nodes.Change(uid, before => before with { Fill = revert });
        }
        else if (overwrite == "pod")
        {
            await nodes.FailOverAsync(uid, isForced: false);
            await using (IVolumeFront pod = await nodes.OpenGrantedAsync("x", uid))
            {
                (await pod.FillAsync(0xbb)).ShouldBe(BlockStatus.Ok);
            }

            nodes.Change(uid, before => before with { Consumers = [] });
        }

        await nodes.A.StartAsync();

        (await RunAsync(guest, "write -P 0xaa 0 4k")).ShouldContain(result);
    }

    /// <summary>On b, the guest keeps its connection, and only its link to the primary ends.</summary>
    [Theory, Trait("Run", "rare")]
    [InlineData("a", 1, Wrote)]
    [InlineData("a", 2, WriteFailed)]
    [InlineData("b", 1, Wrote)]
    [InlineData("b", 2, WriteFailed)]
    public async Task A_QEMU_that_returns_to_a_reverted_volume_fails_only_after_another_revert(string node, long lastRound, string result)
    {
        string uid = await nodes.CreateAsync("a", "b");
        await RestartInRoundAsync(1);
        await using RunningTool guest = StartQemu(node, uid);
        (await RunAsync(guest, "write -P 0x11 0 4k")).ShouldContain(Wrote);

        await RestartInRoundAsync(lastRound);

        (await RunAsync(guest, "write -P 0xaa 0 4k")).ShouldContain(result);

        async Task RestartInRoundAsync(long round)
        {
            await nodes.A.KillAsync();
            VolumeFill revert = VolumeFill.Reverting(SnapshotIdentity.IdOf(1), round) with { State = FillState.Complete };
            nodes.Change(uid, record => record with { Fill = revert });
            await nodes.A.StartAsync();
            await Guest.ExpectAsync(UriOn("a", uid), 0, "4k", "4k");
        }
    }

    [Theory, Trait("Run", "rare")]
    [InlineData(true)]
    [InlineData(false)]
    public async Task After_lost_writes_an_unidentified_client_is_served_only_if_the_former_one_had_left(bool hasLeft)
    {
        string uid = await nodes.CreateAsync("b", "a");
        await nodes.SwitchOverAsync(uid);
        await using NbdClientDevice former = await ConnectAsync();
        (await former.FillAsync(0x11)).ShouldBe(BlockStatus.Ok);
        if (hasLeft)
        {
            await former.DisposeAsync();
            await Eventually.TrueAsync(
                () => Directory.GetFiles(Path.Combine(nodes.A.BufferDirectory, "a"), $"{uid}.*.guest-note").Length == 0, "it has left");
        }

        await nodes.A.KillAsync();
        await nodes.FailOverAsync(uid, isForced: true);
        await nodes.A.StartAsync();
        await nodes.AttachAsync(uid);

        if (!hasLeft)
        {
            (await WriteAsync()).ShouldBe(BlockStatus.IoError);
            (await WriteAsync()).ShouldBe(BlockStatus.IoError, "a failed connection proves nothing");
            await nodes.A.LoggedAsync($"{uid}.tcp");
            (await Tool.RunAsync("sh", "-c", Regex.Match(nodes.A.Log, $@"rm /\S+/{uid}\S+\.guest-note").Value)).EnsureSuccess();
        }

        (await WriteAsync()).ShouldBe(BlockStatus.Ok);

        Task<NbdClientDevice> ConnectAsync() => ConnectOverTcpAsync("a", $"test/{uid}/{uid}", $"{uid}.test");

        async Task<BlockStatus> WriteAsync()
        {
            await using NbdClientDevice guest = await ConnectAsync();
            return await guest.FillAsync(0xaa);
        }
    }

    private RunningTool StartQemu(string node, string uid, string token = "") => RunningTool.Start(
        "qemu-io",
        ["--image-opts", $"driver=nbd,server.type=unix,server.path={nodes.Socket(node, uid)},export={uid}{token},reconnect-delay=60"]);

    /// <summary>The last line of a command names its speed or its error.</summary>
    private static async Task<string> RunAsync(RunningTool qemu, string command)
    {
        int start = qemu.Output.Length;
        await qemu.Process.StandardInput.WriteLineAsync(command);
        await Eventually.TrueAsync(
            () => qemu.Output[start..] is var text && (text.Contains("ops/sec") || text.Contains("failed")), command);
        return qemu.Output[start..];
    }
}
