using Colo.Csi;
using Colo.Testing;
using Grpc.Core;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.Extensions.DependencyInjection;

namespace Colo.Operator.Tests.Provisioning;

// The snapshot calls. The last test runs csi-sanity itself.
public sealed partial class CsiSocketTests
{
    private GroupController.GroupControllerClient Groups => new(channels[^1]);

    [Fact]
    public async Task A_snapshot_is_created_once_listed_restored_and_deleted()
    {
        await CreateAsync();
        Snapshot first = await SnapshotAsync(name + "-1", name), second = await SnapshotAsync(name + "-2", name);
        (first.SizeBytes, first.SourceVolumeId, first.ReadyToUse).ShouldBe((Size, name, true));
        (await SnapshotAsync(name + "-1", name)).ShouldBe(first);
        await ShouldFailAsync(SnapshotAsync(name + "-1", "other"), StatusCode.AlreadyExists);

        ListSnapshotsResponse page = await ListAsync("");
        page.Entries.ShouldHaveSingleItem().Snapshot.ShouldBe(first);
        (await ListAsync(page.NextToken)).ShouldBe(new() { Entries = { new ListSnapshotsResponse.Types.Entry { Snapshot = second } } });

        VolumeContentSource content = new() { Snapshot = new() { SnapshotId = first.SnapshotId } };
        (await CreateAsync(r => (r.Name, r.VolumeContentSource) = (name + "-restored", content))).ContentSource.ShouldBe(content);
        await Controller.DeleteSnapshotAsync(new() { SnapshotId = first.SnapshotId }, cancellationToken: Token);
        (await ListAsync("")).Entries.ShouldHaveSingleItem().Snapshot.ShouldBe(second);
        await ShouldFailAsync(CreateAsync(r => (r.Name, r.VolumeContentSource) = (name + "-late", content)), StatusCode.NotFound);

        async Task<ListSnapshotsResponse> ListAsync(string after) =>
            await Controller.ListSnapshotsAsync(
                new() { SourceVolumeId = name, MaxEntries = 1, StartingToken = after }, cancellationToken: Token);
    }

    [Theory]
    [InlineData("", "disk", "keepLocal", "true", StatusCode.InvalidArgument)]
    [InlineData("s", "", "keepLocal", "true", StatusCode.InvalidArgument)]
    [InlineData("s", "disk", "keepLocal", "false", StatusCode.InvalidArgument)]
    [InlineData("s", "disk", "backupTarget", "s3://bucket", StatusCode.InvalidArgument)]
    [InlineData("s", "../disk", "csi.storage.k8s.io/volumesnapshot/name", "s", StatusCode.NotFound)]
    public Task CreateSnapshot_refuses_bad_input(string snapshot, string source, string parameter, string value, StatusCode code) =>
        ShouldFailAsync(
            Controller.CreateSnapshotAsync(
                new() { Name = snapshot, SourceVolumeId = source, Parameters = { [parameter] = value } }, cancellationToken: Token)
                .ResponseAsync,
            code);

    [Fact, Trait("Run", "rare")]
    public async Task A_group_snapshot_is_created_read_and_deleted_as_a_whole()
    {
        await Task.WhenAll(CreateAsync(), CreateAsync(r => r.Name = name + "-b"));
        await ShouldFailAsync(CreateGroupAsync(name, "missing"), StatusCode.NotFound);
        await ShouldFailAsync(GetAsync([]), StatusCode.NotFound);

        VolumeGroupSnapshot group = await CreateGroupAsync(name, name + "-b");
        string[] ids = [.. group.Snapshots.Select(snapshot => snapshot.SnapshotId)];
        (await GetAsync(ids)).GroupSnapshot.Snapshots.ShouldBe(group.Snapshots, ignoreOrder: true);
        await ShouldFailAsync(CreateGroupAsync(name), StatusCode.AlreadyExists);
        await ShouldFailAsync(DeleteGroupAsync(ids[..1]), StatusCode.InvalidArgument);

        await DeleteGroupAsync(ids);
        await DeleteGroupAsync(ids);
        await ShouldFailAsync(GetAsync(ids), StatusCode.NotFound);

        async Task<VolumeGroupSnapshot> CreateGroupAsync(params string[] sources) => (await Groups.CreateVolumeGroupSnapshotAsync(
            new() { Name = name, SourceVolumeIds = { sources } }, cancellationToken: Token)).GroupSnapshot;

        Task<GetVolumeGroupSnapshotResponse> GetAsync(string[] members) => Groups.GetVolumeGroupSnapshotAsync(
            new() { GroupSnapshotId = name, SnapshotIds = { members } }, cancellationToken: Token).ResponseAsync;

        Task DeleteGroupAsync(string[] members) => Groups.DeleteVolumeGroupSnapshotAsync(
            new() { GroupSnapshotId = name, SnapshotIds = { members } }, cancellationToken: Token).ResponseAsync;
    }

    [Fact, Trait("Run", "rare")]
    public async Task The_snapshot_cases_of_csi_sanity_pass()
    {
        string? program = Environment.GetEnvironmentVariable("COLO_CSI_SANITY");
        Assert.SkipWhen(string.IsNullOrEmpty(program), "COLO_CSI_SANITY is not set");
        using TempDirectory directory = new(onTmpfs: true);
        WebApplicationBuilder builder = WebApplication.CreateEmptyBuilder(new());
        builder.WebHost.UseKestrelCore().ConfigureKestrel(
            kestrel => kestrel.ListenUnixSocket(directory.File("node.sock"), listen => listen.Protocols = HttpProtocols.Http2));
        builder.Services.AddGrpc();
        await using WebApplication node = builder.Build();
        node.MapGrpcService<IdleNode>();
        node.MapGrpcService<IdentityService>();
        await node.StartAsync(Token);

        ToolResult result = await Tool.RunAsync(
            program!, $"--csi.endpoint={directory.File("node.sock")}", $"--csi.controllerendpoint={cluster.Socket}",
            $"--csi.testvolumesize={Size}", $"--csi.mountdir={directory.File("mount")}",
            $"--csi.stagingdir={directory.File("staging")}", "--ginkgo.focus=[Ss]napshot|GroupController", "--ginkgo.no-color");

        TestContext.Current.TestOutputHelper?.WriteLine(result.Output);
        result.ExitCode.ShouldBe(0, result.Error);
    }

    private async Task<Snapshot> SnapshotAsync(string snapshot, string source) =>
        (await Controller.CreateSnapshotAsync(new() { Name = snapshot, SourceVolumeId = source }, cancellationToken: Token)).Snapshot;

    /// <summary>The snapshot cases of csi-sanity publish no volume, but their cleanup unpublishes each one.</summary>
    private sealed class IdleNode : Node.NodeBase
    {
        public override Task<NodeGetCapabilitiesResponse> NodeGetCapabilities(
            NodeGetCapabilitiesRequest request, ServerCallContext context) => Task.FromResult(new NodeGetCapabilitiesResponse());

        public override Task<NodeUnpublishVolumeResponse> NodeUnpublishVolume(
            NodeUnpublishVolumeRequest request, ServerCallContext context) => Task.FromResult(new NodeUnpublishVolumeResponse());
    }
}
