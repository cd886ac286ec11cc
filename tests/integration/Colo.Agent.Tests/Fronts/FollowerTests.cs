using System.Text.Json.Nodes;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Nbd.Client;
using Colo.Nbd.Wire;
using Colo.Testing;
using Colo.Testing.Qemu;
using Grpc.Core;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests.Fronts;

/// <summary>The exports of a secondary VM on real agents. The primary VM is on a and has token 1. The secondary VM is on b.</summary>
public sealed class FollowerTests(FrontNodes nodes) : IClassFixture<FrontNodes>
{
    private const int TableOffset = 48;

    [Fact]
    public async Task A_secondary_VM_takes_over_on_the_same_connection_and_the_former_primary_VM_fails()
    {
        await using Vms vms = await StartAsync();
        (await vms.Primary.FillAsync(0x11)).ShouldBe(BlockStatus.Ok);
        await vms.Secondary.ShouldHoldAsync(0);
        (await vms.TriggerAsync()).ShouldBe(BlockStatus.Ok);
        await vms.Secondary.ShouldHoldAsync(0x11);
        (await vms.Primary.FillAsync(0xaa)).ShouldBe(BlockStatus.Ok);
        (await vms.Secondary.FillAsync(0xbb)).ShouldBe(BlockStatus.Ok);
        (await StatusAsync(vms.Uid)).FollowerToken.ShouldBe(2);

        RecordFailover(vms.Uid);
        (await Should.ThrowAsync<RpcException>(() => PromoteAsync(vms.Uid))).StatusCode.ShouldBe(StatusCode.FailedPrecondition);
        await TakeOverAsync(vms.Uid);

        nodes.Record(vms.Uid).SecondaryState.ShouldBe(SecondaryState.Stale);
        (await vms.Primary.FillAsync(0xcc)).ShouldBe(BlockStatus.IoError);
        await vms.Secondary.ShouldHoldAsync(0xbb);
        (await vms.Secondary.FillAsync(0xdd)).ShouldBe(BlockStatus.Ok);
        await nodes.AttachAsync(vms.Uid);
        await Guest.ExpectDiskAsync((await StatusAsync(vms.Uid, "a")).DiskPath, 0xdd, "0", "4k");
    }

    [Theory]
    [InlineData("a")]
    [InlineData("b")]
    public async Task A_secondary_VM_that_was_dropped_cannot_take_over_and_the_failover_keeps_every_write(string keeperNode)
    {
        await using Vms vms = await StartAsync();

        await (await ConnectAsync(vms.Uid, "/drop@2", keeperNode)).DisposeAsync();

        (await StatusAsync(vms.Uid)).FollowerToken.ShouldBe(0);
        (await vms.Primary.FillAsync(0xaa)).ShouldBe(BlockStatus.Ok);
        await ShouldFailOverWithoutVmAsync(vms);
        await vms.Primary.ShouldHoldAsync(0xaa);
    }

    [Fact]
    public async Task A_secondary_VM_that_was_dropped_cannot_follow_again()
    {
        await using Vms vms = await StartAsync();

        await (await ConnectAsync(vms.Uid, "/drop@2", "a")).DisposeAsync();

        (await Should.ThrowAsync<NbdClientException>(() => ConnectAsync(vms.Uid, "/trigger@2"))).Message.ShouldContain("continues without");
    }

    [Fact]
    public async Task A_late_drop_of_a_former_secondary_VM_does_not_end_the_next_one()
    {
        await using Vms vms = await StartAsync();
        await using NbdClientDevice next = await ConnectAsync(vms.Uid, "/trigger@3");

        await (await ConnectAsync(vms.Uid, "/drop@2", "a")).DisposeAsync();

        (await StatusAsync(vms.Uid)).FollowerToken.ShouldBe(3);
    }

    [Fact]
    public async Task A_takeover_also_fails_an_older_connection_without_a_token()
    {
        await using Vms vms = await StartAsync();
        await using NbdClientDevice backup = await ConnectAsync(vms.Uid, "", "b");
        await backup.ShouldHoldAsync(0);

        RecordFailover(vms.Uid);
        await TakeOverAsync(vms.Uid);

        (await backup.FillAsync(0xcc)).ShouldBe(BlockStatus.IoError);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_VM_that_took_over_reconnects_after_a_restart_of_its_agent_and_no_other_token_does()
    {
        await using Vms vms = await StartAsync("b", "a");
        (await vms.Secondary.FillAsync(0xbb)).ShouldBe(BlockStatus.Ok);
        RecordFailover(vms.Uid);
        await TakeOverAsync(vms.Uid, "a");

        await nodes.A.KillAsync();
        await nodes.A.StartAsync();

        await FlushAsync(vms.Uid, "/takeover@2", "a");
        foreach (string suffix in (string[])["@1", "/secondary@1", "/secondary@3", "/takeover@3"])
        {
            (await RefusalAsync(vms.Uid, suffix, "a")).Refusal.ShouldBe(NbdOptionReply.ErrorPolicy, suffix);
        }

        await using NbdClientDevice disk = await ConnectAsync(vms.Uid, "/secondary@2", "a");
        await disk.ShouldHoldAsync(0xbb);
    }

    [Fact]
    public async Task Without_its_trigger_the_VM_gets_errors_and_the_volume_fails_over_to_the_latest_write()
    {
        await using Vms vms = await StartAsync();
        (await vms.Primary.FillAsync(0xaa)).ShouldBe(BlockStatus.Ok);
        (await vms.Secondary.FillAsync(0xbb)).ShouldBe(BlockStatus.Ok);

        await vms.Trigger.DisposeAsync();

        await Eventually.TrueAsync(
            async () => await StatusAsync(vms.Uid) is { FollowerToken: 0, HoldsCheckpoint: false, BufferedBytes: 0 }, "the end");
        (await vms.Secondary.FillAsync(0xbb)).ShouldBe(BlockStatus.IoError);
        vms.Secondary.State.ShouldBe(NbdClientState.Connected);
        (await RefusalAsync(vms.Uid, "/secondary@2")).Refusal.ShouldBe(NbdOptionReply.ErrorPolicy);
        await ShouldFailOverWithoutVmAsync(vms);
        await vms.Primary.ShouldHoldAsync(0xaa);
    }

    [Fact]
    public async Task A_takeover_before_the_failover_must_be_retried_and_leaves_no_mark()
    {
        await using Vms vms = await StartAsync();

        (await RefusalAsync(vms.Uid, "/takeover@2")).Refusal.ShouldBe(NbdOptionReply.ErrorShutdown);

        (await vms.TriggerAsync()).ShouldBe(BlockStatus.Ok);
    }

    [Fact]
    public async Task A_forced_failover_does_not_wait_for_the_VM()
    {
        await using Vms vms = await StartAsync();

        await ShouldFailOverWithoutVmAsync(vms, isForced: true);

        (await vms.TriggerAsync()).ShouldBe(BlockStatus.IoError);
    }

    [Fact]
    public async Task Without_a_primary_the_record_decides_whether_a_trigger_is_accepted()
    {
        await using Vms vms = await StartAsync();
        await ReleasePrimaryAsync(vms.Uid);
        (await RefusalAsync(vms.Uid, "/trigger@3")).Message.ShouldContain("not connected");

        (await vms.TriggerAsync()).ShouldBe(BlockStatus.Ok);
        RecordFailover(vms.Uid);
        (await vms.TriggerAsync()).ShouldBe(BlockStatus.Ok);
        nodes.Change(vms.Uid, r => r.TakenOver("a", SecondaryState.Stale));
        (await vms.TriggerAsync()).ShouldBe(BlockStatus.IoError);
    }

    [Fact]
    public async Task Without_a_primary_and_a_record_a_trigger_fails()
    {
        await using Vms vms = await StartAsync();
        await ReleasePrimaryAsync(vms.Uid);

        nodes.LoseRecord(vms.Uid);

        (await vms.TriggerAsync()).ShouldBe(BlockStatus.IoError);
    }

    [Fact]
    public async Task A_checkpoint_of_the_control_plane_is_refused_with_the_reason()
    {
        await using Vms vms = await StartAsync();

        RpcException refused = await Should.ThrowAsync<RpcException>(
            async () => await nodes.Client("a").CheckpointAsync(new CheckpointRequest { Volume = Ref(vms.Uid, 1) }));

        refused.Message.ShouldContain("a secondary VM follows");
        (await StatusAsync(vms.Uid, "a")).Connected.ShouldBeTrue();
    }

    [Fact]
    public async Task No_VM_may_follow_a_volume_that_a_pod_uses()
    {
        string uid = await nodes.CreateAsync("a", "b");
        nodes.Change(uid, r => r with { Consumers = [new("a", r.Revision + 1, ConsumerAccess.Exclusive)] });

        (await RefusalAsync(uid, "/trigger@2")).Message.ShouldContain("a pod uses the volume");
    }

    [Fact]
    public async Task The_shared_socket_has_no_exports_for_a_secondary_VM()
    {
        string uid = await nodes.CreateAsync("a", "b");
        string uri = $"nbd+unix:///{uid}/trigger@2?socket={nodes.Socket("b", "any.volume")}";

        (await Should.ThrowAsync<NbdClientException>(() => NbdClient.ConnectAsync(uri))).Refusal.ShouldBe(NbdOptionReply.ErrorUnknown);
    }

    [Fact]
    public async Task A_checkpoint_in_QEMU_returns_after_the_volume_has_taken_one()
    {
        string uid = await nodes.CreateAsync("a", "b");
        using TempDirectory directory = new(onTmpfs: true);
        await using QemuProcess qemu = await QemuProcess.StartAsync(directory.File("qmp"));
        await AddTriggerAsync(qemu, uid, directory.File("scratch.qcow2"));
        await qemu.SetReplicationAsync(enable: true, primary: false);
        await using NbdClientDevice primary = await ConnectAsync(uid, "@1", "a");
        await using NbdClientDevice secondary = await ConnectAsync(uid, "/secondary@2");

        for (byte round = 1; round <= 3; round++)
        {
            (await primary.FillAsync(round)).ShouldBe(BlockStatus.Ok);
            await secondary.ShouldHoldAsync((byte)(round - 1));
            await qemu.CheckpointAsync();
            await secondary.ShouldHoldAsync(round);
        }
    }

    /// <summary>QEMU's replication driver needs three layers of one size. Only the top one is ours.</summary>
    private async Task AddTriggerAsync(QemuProcess qemu, string uid, string scratch)
    {
        (await Tool.RunAsync("qemu-img", "create", "-q", "-f", "qcow2", scratch, "1M")).EnsureSuccess();
        await qemu.AddNodeAsync(new() { ["driver"] = "null-co", ["node-name"] = "base", ["size"] = 1 << 20, ["read-zeroes"] = true });
        await qemu.AddNodeAsync(JsonNode.Parse($$"""
            {
              "driver": "replication", "node-name": "trigger", "mode": "secondary", "top-id": "trigger",
              "file": {
                "driver": "qcow",
                "file": { "driver": "nbd", "export": "{{uid}}/trigger@2",
                          "server": { "type": "unix", "path": "{{nodes.Socket("b", uid)}}" } },
                "backing": { "driver": "qcow2", "file": { "driver": "file", "filename": "{{scratch}}" }, "backing": "base" }
              }
            }
            """)!.AsObject());

        // The driver requires a user of the lowest layer.
        await qemu.ServeAsync(scratch + ".sock");
        await qemu.ExportAsync("base", "base");
    }

    private async Task<Vms> StartAsync(string first = "a", string second = "b")
    {
        string uid = await nodes.CreateAsync(first, second);
        NbdClientDevice primary = await ConnectAsync(uid, "@1", first);
        (await primary.FlushAsync().BoundedAsync()).ShouldBe(BlockStatus.Ok);
        return new(uid, primary, await ConnectAsync(uid, "/trigger@2", second), await ConnectAsync(uid, "/secondary@2", second));
    }

    private async Task ReleasePrimaryAsync(string uid)
    {
        await nodes.Client("a").ReleaseAsync(new ReleaseRequest { Volume = Ref(uid, 1) });
        await Eventually.TrueAsync(async () => !(await StatusAsync(uid)).Connected, "the primary has disconnected");
    }

    private async Task ShouldFailOverWithoutVmAsync(Vms vms, bool isForced = false)
    {
        await nodes.FailOverAsync(vms.Uid, isForced);
        (await RefusalAsync(vms.Uid, "/takeover@2")).Refusal.ShouldBe(NbdOptionReply.ErrorPolicy);
    }

    private Task<NbdClientException> RefusalAsync(string uid, string suffix, string node = "b") =>
        Should.ThrowAsync<NbdClientException>(() => ConnectAsync(uid, suffix, node));

    private Task<NbdClientDevice> ConnectAsync(string uid, string suffix, string node = "b") =>
        NbdClient.ConnectAsync($"nbd+unix:///{uid}{suffix}?socket={nodes.Socket(node, uid)}");

    private void RecordFailover(string uid) => nodes.Change(uid, r => r.TakenOver(r.Secondary, SecondaryState.InSync));

    private async Task PromoteAsync(string uid, string node = "b") => await nodes.Client(node).StopAsync(
        new StopRequest { Volume = Ref(uid, 2), Failover = true, RecoveryPoint = RecoveryPoint.LatestWrite, WaitForSecondary = true });

    /// <summary>Acts as the keeper and as the control plane. Both retry.</summary>
    private Task TakeOverAsync(string uid, string node = "b") => Task.WhenAll(
        Eventually.TrueAsync(() => SucceedsAsync(PromoteAsync(uid, node)), "the promotion"),
        Eventually.TrueAsync(() => SucceedsAsync(FlushAsync(uid, "/takeover@2", node)), "the takeover"));

    private async Task FlushAsync(string uid, string suffix, string node)
    {
        await using NbdClientDevice disk = await ConnectAsync(uid, suffix, node);
        (await disk.FlushAsync().BoundedAsync()).ShouldBe(BlockStatus.Ok);
    }

    private static async Task<bool> SucceedsAsync(Task call)
    {
        try
        {
            await call;
            return true;
        }
        catch (Exception e) when (e is RpcException or NbdClientException)
        {
            return false;
        }
    }

    private async Task<VolumeStatus> StatusAsync(string uid, string node = "b") =>
        (await nodes.Client(node).StatusAsync(new StatusRequest())).Volumes.Single(volume => volume.Uid == uid);

    private sealed record Vms(string Uid, NbdClientDevice Primary, NbdClientDevice Trigger, NbdClientDevice Secondary) : IAsyncDisposable
    {
        public Task<BlockStatus> TriggerAsync() => Trigger.WriteAsync(TableOffset, new byte[8]).BoundedAsync();

        public async ValueTask DisposeAsync()
        {
            await Primary.DisposeAsync();
            await Trigger.DisposeAsync();
            await Secondary.DisposeAsync();
        }
    }
}
