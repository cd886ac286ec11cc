using Colo.Blocks;
using Colo.Nbd.Client;
using Colo.Testing;

namespace Colo.Agent.Tests.Fronts;

// The source of these migrations has the token 1 on node a, and the target the token 2 on node b.
public sealed partial class GuestEndpointTests
{
    [Theory, InlineData("a", "b"), InlineData("b", "a")]
    public async Task The_target_of_a_migration_gets_the_disk_only_by_a_handover_which_fences_the_source(string primary, string secondary)
    {
        string uid = await nodes.CreateAsync(primary, secondary);
        await using NbdClientDevice source = await OpenAsync("a", uid, "@1");
        await using NbdClientDevice target = await OpenAsync("b", uid, "/incoming@2");
        (await target.ReadAsync(0, new byte[512])).ShouldBe(BlockStatus.NotPermitted);
        (await target.FlushAsync()).ShouldBe(BlockStatus.NotPermitted);
        (await source.FillAsync(0x11)).ShouldBe(BlockStatus.Ok);

        await (await OpenAsync("b", uid, "/handover@2")).DisposeAsync();

        (await source.FillAsync(0xaa)).ShouldBe(BlockStatus.IoError);
        await target.ShouldHoldAsync(0x11);
        (await Should.ThrowAsync<NbdClientException>(() => OpenAsync("a", uid, "/drop@2"))).Message.ShouldContain("has taken over");
        await nodes.SwitchOverAsync(uid);
        await using NbdClientDevice reconnected = await OpenAsync("b", uid, "/incoming@2");
        (await reconnected.FillAsync(0x22)).ShouldBe(BlockStatus.Ok);
    }

    [Theory, InlineData("a", "b"), InlineData("b", "a")]
    public async Task A_target_arrives_only_after_the_source_has_handed_over(string primary, string secondary)
    {
        string uid = await nodes.CreateAsync(primary, secondary);
        await using NbdClientDevice source = await OpenAsync("a", uid, "@1");
        await using NbdClientDevice target = await OpenAsync("b", uid, "/incoming@2");
        (await Should.ThrowAsync<NbdClientException>(() => OpenAsync("b", uid, "/arrival@2"))).Message.ShouldContain("not handed over");
        (await source.FillAsync(0x11)).ShouldBe(BlockStatus.Ok);

        await (await OpenAsync("a", uid, "/handover@2")).DisposeAsync();
        await (await OpenAsync("b", uid, "/arrival@2")).DisposeAsync();

        (await source.FillAsync(0xaa)).ShouldBe(BlockStatus.IoError);
        await target.ShouldHoldAsync(0x11);
    }

    [Fact]
    public async Task A_dropped_target_gets_no_handover_from_the_next_primary_either()
    {
        string uid = await nodes.CreateAsync("a", "b");
        await using NbdClientDevice source = await OpenAsync("a", uid, "@1");
        (await source.FillAsync(0x11)).ShouldBe(BlockStatus.Ok);
        await (await OpenAsync("a", uid, "/drop@2")).DisposeAsync();

        await nodes.SwitchOverAsync(uid);

        (await Should.ThrowAsync<NbdClientException>(() => OpenAsync("b", uid, "/handover@2"))).Message.ShouldContain("was cancelled");
        (await source.FillAsync(0x22)).ShouldBe(BlockStatus.Ok);
    }

    private Task<NbdClientDevice> OpenAsync(string node, string uid, string export) =>
        NbdClient.ConnectAsync($"nbd+unix:///{uid}{export}?socket={nodes.Socket(node, uid)}");
}
