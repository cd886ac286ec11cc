using System.Net.Sockets;
using System.Text.Json.Nodes;
using Colo.Csi;
using Colo.Testing;
using Grpc.Core;
using Grpc.Net.Client;
using static Colo.Operator.Tests.Provisioning.StorageCluster;
using Mode = Colo.Csi.VolumeCapability.Types.AccessMode.Types.Mode;
using RpcType = Colo.Csi.ControllerServiceCapability.Types.RPC.Types.Type;
using ServiceType = Colo.Csi.PluginCapability.Types.Service.Types.Type;

namespace Colo.Operator.Tests.Provisioning;

/// <summary>The identity and controller cases of csi-sanity that apply to the driver's capabilities, and interrupted calls.</summary>
[Collection<SharedStorageCluster>]
public sealed partial class CsiSocketTests(StorageCluster cluster) : IAsyncLifetime
{
    private const long Size = 16 << 20;

    private readonly string name = cluster.NewName();
    private readonly List<GrpcChannel> channels = [];

    private static CancellationToken Token => TestContext.Current.CancellationToken;

    private Identity.IdentityClient Identity => new(channels[^1]);

    private Controller.ControllerClient Controller => new(channels[^1]);

    public async ValueTask InitializeAsync() => await RunOperatorAsync();

    [Fact]
    public async Task GetPluginInfo_should_return_appropriate_information()
    {
        GetPluginInfoResponse info = await Identity.GetPluginInfoAsync(new(), cancellationToken: Token);
        info.Name.ShouldBe("csi.colo.dev");
        info.VendorVersion.ShouldMatch(@"^\d+\.\d+\.\d+$");
    }

    [Fact]
    public async Task GetPluginCapabilities_should_return_appropriate_capabilities()
    {
        GetPluginCapabilitiesResponse plugin = await Identity.GetPluginCapabilitiesAsync(new(), cancellationToken: Token);
        plugin.Capabilities.Select(c => c.Service?.Type)
            .ShouldBe(
                [ServiceType.ControllerService, ServiceType.VolumeAccessibilityConstraints, ServiceType.GroupControllerService, null]);
        plugin.Capabilities[^1].VolumeExpansion.Type.ShouldBe(PluginCapability.Types.VolumeExpansion.Types.Type.Online);
    }

    [Fact]
    public async Task Probe_should_return_appropriate_information() =>
        (await Identity.ProbeAsync(new(), cancellationToken: Token)).Ready.ShouldBe(true);

    [Fact]
    public async Task ControllerGetCapabilities_should_return_appropriate_capabilities() =>
        (await Controller.ControllerGetCapabilitiesAsync(new(), cancellationToken: Token)).Capabilities.Select(c => c.Rpc.Type)
            .ShouldBe([
                RpcType.CreateDeleteVolume, RpcType.GetCapacity, RpcType.CloneVolume, RpcType.SingleNodeMultiWriter, RpcType.ExpandVolume,
                RpcType.CreateDeleteSnapshot, RpcType.ListSnapshots,
            ]);

    [Fact]
    public Task ExpandVolume_should_fail_if_no_volume_id_is_given() => ShouldFailAsync(ExpandAsync("", Size), StatusCode.InvalidArgument);

    [Fact]
    public Task ExpandVolume_should_fail_if_no_capacity_range_is_given() => ShouldFailAsync(
        Controller.ControllerExpandVolumeAsync(new() { VolumeId = name }, cancellationToken: Token).ResponseAsync,
        StatusCode.InvalidArgument);

    [Fact]
    public Task ExpandVolume_should_fail_if_the_volume_does_not_exist() => ShouldFailAsync(ExpandAsync(name, Size), StatusCode.NotFound);

    [Fact]
    public async Task ExpandVolume_should_work()
    {
        await CreateAsync();
        await ShouldFailAsync(ExpandAsync(name, 60L << 40), StatusCode.OutOfRange);

        ControllerExpandVolumeResponse grown = new() { CapacityBytes = 2 * Size, NodeExpansionRequired = true };
        (await ExpandAsync(name, (2 * Size) - 1)).ShouldBe(grown);
        (await ExpandAsync(name, Size)).ShouldBe(grown);
    }

    [Fact]
    public async Task GetCapacity_should_return_capacity_with_no_optional_values_added()
    {
        (await Controller.GetCapacityAsync(new(), cancellationToken: Token)).MaximumVolumeSize.ShouldNotBeNull().ShouldBeGreaterThan(Size);
        (await Controller.GetCapacityAsync(new() { Parameters = { ["storagePool"] = "other" } }, cancellationToken: Token))
            .AvailableCapacity.ShouldBe(0);
    }

    [Fact]
    public Task CreateVolume_should_fail_when_no_name_is_provided() =>
        ShouldFailAsync(CreateAsync(r => r.Name = ""), StatusCode.InvalidArgument);

    [Fact]
    public Task CreateVolume_should_fail_when_no_volume_capabilities_are_provided() =>
        ShouldFailAsync(CreateAsync(r => r.VolumeCapabilities.Clear()), StatusCode.InvalidArgument);

    [Fact]
    public async Task CreateVolume_should_return_appropriate_values_for_SingleNodeWriter_with_no_capacity()
    {
        Volume volume = await CreateAsync(r => r.CapacityRange = null);
        volume.CapacityBytes.ShouldBe(1 << 30);
        volume.AccessibleTopology.ShouldBe([new Topology { Segments = { ["csi.colo.dev/driver"] = "true" } }]);
        await DeleteAsync(volume.VolumeId);
    }

    [Fact]
    public async Task CreateVolume_should_return_appropriate_values_for_SingleNodeWriter_with_a_capacity()
    {
        string node = cluster.Colo.Node("b");
        Volume volume = await CreateAsync(r =>
        {
            r.CapacityRange.RequiredBytes = Size + 1;
            r.AccessibilityRequirements = new() { Preferred = { new Topology { Segments = { [CsiDriver.TopologyKey] = node } } } };
            r.Parameters["csi.storage.k8s.io/pvc/namespace"] = "shop";
            r.Parameters["csi.storage.k8s.io/pvc/name"] = "data";
            r.Parameters["csi.storage.k8s.io/pv/name"] = name;
        });

        Topology nodes = new() { Segments = { ["csi.colo.dev/driver"] = "true" } };
        volume.ShouldBe(new() { VolumeId = name, CapacityBytes = Size + 4096, AccessibleTopology = { nodes } });
        JsonNode stored = await cluster.Colo.VolumeAsync(name);
        ((string?)stored["status"]!["phase"]).ShouldBe("Protected");
        ((string?)stored["status"]!["currentPrimary"]).ShouldBe(node);
        ((string?)stored["metadata"]!["annotations"]!["colo.dev/claim"]).ShouldBe("shop/data");
    }

    [Fact]
    public async Task CreateVolume_should_accept_an_already_existing_name_only_with_the_same_capacity_and_parameters()
    {
        (await CreateAsync()).ShouldBe(await CreateAsync());
        await ShouldFailAsync(CreateAsync(r => r.CapacityRange.RequiredBytes = 2 * Size), StatusCode.AlreadyExists);
        await ShouldFailAsync(CreateAsync(r => r.Parameters["failover.policy"] = "Manual"), StatusCode.AlreadyExists);
    }

    [Fact]
    public async Task CreateVolume_should_not_fail_with_a_name_of_maximum_length()
    {
        Volume volume = await CreateAsync(r => r.Name = new string('N', 128));
        await DeleteAsync(volume.VolumeId);
        await cluster.GoneAsync($"{VolumesPath}/{volume.VolumeId}");
    }

    [Fact]
    public async Task CreateVolume_should_create_volume_from_an_existing_source_volume()
    {
        Volume source = await CreateAsync(r => (r.Name, r.CapacityRange.RequiredBytes) = (name + "-source", 2 * Size));
        VolumeContentSource content = new() { Volume = new() { VolumeId = source.VolumeId } };
        await ShouldFailAsync(CreateAsync(r => r.VolumeContentSource = content), StatusCode.OutOfRange);

        Volume clone = await CreateAsync(r => (r.VolumeContentSource, r.CapacityRange.RequiredBytes) = (content, 2 * Size));
        clone.ContentSource.ShouldBe(content);
        (await cluster.Colo.StatusAsync(name, "recordFill.state")).ShouldBe("Complete");
        await ShouldFailAsync(CreateAsync(r => r.CapacityRange.RequiredBytes = 2 * Size), StatusCode.AlreadyExists);

        await DeleteAsync(source.VolumeId);
        (await CreateAsync(r => (r.VolumeContentSource, r.CapacityRange.RequiredBytes) = (content, 2 * Size))).ShouldBe(clone);
    }

    [Fact]
    public async Task CreateVolume_should_fail_when_the_source_has_another_filesystem()
    {
        Volume source = await CreateAsync(r => r.Name = name + "-source");
        await cluster.CreateAsync(
            PersistentVolumesPath,
            $$"""
            {"metadata": {"name": "{{name}}"}, "spec": {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "16Mi"},
             "storageClassName": "{{name}}", "csi": {"driver": "csi.colo.dev", "volumeHandle": "{{source.VolumeId}}", "fsType": "ext4"} } }
            """);
        VolumeContentSource content = new() { Volume = new() { VolumeId = source.VolumeId } };

        await ShouldFailAsync(
            CreateAsync(r => (r.VolumeContentSource, r.VolumeCapabilities[0].Mount.FsType) = (content, "xfs")), StatusCode.InvalidArgument);
        (await CreateAsync(r => r.VolumeContentSource = content)).ContentSource.ShouldBe(content);
    }

    [Theory]
    [InlineData("non-existing-volume-id")]
    [InlineData("../other/disk")]
    public Task CreateVolume_should_fail_when_the_volume_source_volume_is_not_found(string id) =>
        ShouldFailAsync(CreateAsync(r => r.VolumeContentSource = new() { Volume = new() { VolumeId = id } }), StatusCode.NotFound);

    [Fact]
    public Task CreateVolume_should_fail_when_the_source_snapshot_has_no_id() =>
        ShouldFailAsync(CreateAsync(r => r.VolumeContentSource = new() { Snapshot = new() }), StatusCode.InvalidArgument);

    [Theory]
    [InlineData(-1, 0, StatusCode.InvalidArgument)]
    [InlineData(Size + 1, Size + 2, StatusCode.OutOfRange)]
    [InlineData(long.MaxValue, 0, StatusCode.OutOfRange)]
    [InlineData(60L << 40, 0, StatusCode.ResourceExhausted)]
    public async Task CreateVolume_should_fail_with_a_size_that_it_cannot_provide(long requiredBytes, long limitBytes, StatusCode code)
    {
        await ShouldFailAsync(CreateAsync(r => r.CapacityRange = new() { RequiredBytes = requiredBytes, LimitBytes = limitBytes }), code);
        (await cluster.Colo.ExistsAsync(name)).ShouldBeFalse();
    }

    [Fact]
    public Task DeleteVolume_should_fail_when_no_volume_id_is_provided() => ShouldFailAsync(DeleteAsync(""), StatusCode.InvalidArgument);

    [Theory]
    [InlineData("unknown")]
    [InlineData("../Not a name")]
    public Task DeleteVolume_should_succeed_when_an_invalid_volume_id_is_used(string id) => DeleteAsync(id);

    [Fact]
    public async Task DeleteVolume_should_return_appropriate_values_and_can_be_repeated()
    {
        await CreateAsync();
        await DeleteAsync(name);
        await DeleteAsync(name);
        await cluster.GoneAsync($"{VolumesPath}/{name}");
        await DeleteAsync(name);
    }

    [Fact]
    public async Task A_volume_that_the_driver_did_not_create_is_neither_returned_nor_deleted()
    {
        await cluster.Colo.CreateVolumeAsync(name);
        await ShouldFailAsync(CreateAsync(), StatusCode.AlreadyExists);
        await ShouldFailAsync(DeleteAsync(name), StatusCode.FailedPrecondition);
        await cluster.ShouldBeKeptAsync(name);
    }

    [Fact]
    public Task ValidateVolumeCapabilities_should_fail_when_no_volume_id_is_provided() =>
        ShouldFailAsync(ValidateAsync("", Filesystem(Mode.SingleNodeWriter)), StatusCode.InvalidArgument);

    [Fact]
    public Task ValidateVolumeCapabilities_should_fail_when_no_volume_capabilities_are_provided() =>
        ShouldFailAsync(ValidateAsync(name), StatusCode.InvalidArgument);

    [Fact]
    public Task ValidateVolumeCapabilities_should_fail_when_the_requested_volume_does_not_exist() =>
        ShouldFailAsync(ValidateAsync(name, Filesystem(Mode.SingleNodeWriter)), StatusCode.NotFound);

    [Fact]
    public async Task ValidateVolumeCapabilities_should_return_appropriate_values()
    {
        await CreateAsync();
        VolumeCapability[] supported =
            [Filesystem(Mode.SingleNodeSingleWriter), new() { Block = new(), AccessMode = new() { Mode = Mode.MultiNodeMultiWriter } }];
        (await ValidateAsync(name, supported)).Confirmed.VolumeCapabilities.ShouldBe(supported);

        ValidateVolumeCapabilitiesResponse refused = await ValidateAsync(name, Filesystem(Mode.MultiNodeMultiWriter));
        refused.Confirmed.ShouldBeNull();
        refused.Message.ShouldContain("ReadWriteMany needs volumeMode Block");
    }

    [Fact]
    public async Task A_CreateVolume_that_a_crash_interrupts_aborts_other_calls_and_can_be_repeated()
    {
        Func<Task> crash = await cluster.RunOperatorUntilAsync(withSocket: true, $"POST {VolumesPath}");
        await ConnectAsync();
        Task<Volume> interrupted = CreateAsync();
        await crash();
        await ShouldFailAsync(CreateAsync(), StatusCode.Aborted);
        await ShouldFailAsync(DeleteAsync(name), StatusCode.Aborted);
        string? uid = (string?)(await cluster.Colo.VolumeAsync(name))["metadata"]!["uid"];

        await RunOperatorAsync();
        await Should.ThrowAsync<RpcException>(interrupted);
        (await CreateAsync()).VolumeId.ShouldBe(name);
        ((string?)(await cluster.Colo.VolumeAsync(name))["metadata"]!["uid"]).ShouldBe(uid);
    }

    [Fact]
    public async Task A_CreateVolume_that_its_caller_cancels_can_be_repeated()
    {
        using CancellationTokenSource cancel = new();
        using AsyncUnaryCall<CreateVolumeResponse> call = Controller.CreateVolumeAsync(Request(), cancellationToken: cancel.Token);
        await Eventually.TrueAsync(() => cluster.Colo.ExistsAsync(name), "the volume exists");
        await cancel.CancelAsync();

        await Eventually.TrueAsync(() => SucceedsAsync(CreateAsync(), orFailsWith: StatusCode.Aborted), "the repeated call succeeds");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_DeleteVolume_that_a_crash_interrupts_can_be_repeated()
    {
        await CreateAsync();
        Func<Task> crash = await cluster.RunOperatorUntilAsync(withSocket: true, $"DELETE {VolumesPath}/{name}");
        await ConnectAsync();
        Task interrupted = DeleteAsync(name);
        await crash();

        await RunOperatorAsync();
        await Should.ThrowAsync<RpcException>(interrupted);
        await DeleteAsync(name);
        await cluster.GoneAsync($"{VolumesPath}/{name}");
    }

    [Fact, Trait("Run", "rare")]
    public async Task An_ExpandVolume_that_a_crash_interrupts_can_be_repeated()
    {
        await CreateAsync();
        Func<Task> crash = await cluster.RunOperatorUntilAsync(withSocket: true, $"PATCH {VolumesPath}/{name}");
        await ConnectAsync();
        Task interrupted = ExpandAsync(name, 2 * Size);
        await crash();

        await RunOperatorAsync();
        await Should.ThrowAsync<RpcException>(interrupted);
        (await ExpandAsync(name, 2 * Size)).CapacityBytes.ShouldBe(2 * Size);
    }

    /// <summary>Kestrel checks its timeouts once a second.</summary>
    [Fact]
    public async Task An_idle_connection_stays_open()
    {
        using Socket socket = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        await socket.ConnectAsync(new UnixDomainSocketEndPoint(cluster.Socket), Token);
        byte[] prefaceAndSettings = [.. "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"u8, 0, 0, 0, 4, 0, 0, 0, 0, 0];
        await socket.SendAsync(prefaceAndSettings, Token);
        using CancellationTokenSource idle = new(TimeSpan.FromSeconds(3));
        await using NetworkStream stream = new(socket);

        Task closed = stream.CopyToAsync(Stream.Null, idle.Token);

        await Task.WhenAny(closed);
        closed.IsCanceled.ShouldBeTrue("the operator closed the connection");
    }

    public ValueTask DisposeAsync()
    {
        channels.ForEach(c => c.Dispose());
        return ValueTask.CompletedTask;
    }

    private async Task RunOperatorAsync()
    {
        await cluster.RunOperatorAsync(withSocket: true);
        await ConnectAsync();
    }

    private async Task ConnectAsync()
    {
        SocketsHttpHandler handler = new()
        {
            ConnectCallback = async (_, token) =>
            {
                Socket socket = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
                await socket.ConnectAsync(new UnixDomainSocketEndPoint(cluster.Socket), token);
                return new NetworkStream(socket, ownsSocket: true);
            },
        };
        channels.Add(GrpcChannel.ForAddress("http://localhost", new() { HttpHandler = handler, DisposeHttpClient = true }));
        await Eventually.TrueAsync(
            async () =>
            {
                Task<GetCapacityResponse> capacity = Controller.GetCapacityAsync(new(), cancellationToken: Token).ResponseAsync;
                return await SucceedsAsync(capacity, orFailsWith: StatusCode.Unavailable) && (await capacity).AvailableCapacity > 0;
            },
            "the operator knows both agents");
    }

    private CreateVolumeRequest Request() =>
        new() { Name = name, CapacityRange = new() { RequiredBytes = Size }, VolumeCapabilities = { Filesystem(Mode.SingleNodeWriter) } };

    private async Task<Volume> CreateAsync(Action<CreateVolumeRequest>? change = null)
    {
        CreateVolumeRequest request = Request();
        change?.Invoke(request);
        return (await Controller.CreateVolumeAsync(request, cancellationToken: Token)).Volume;
    }

    private async Task<ControllerExpandVolumeResponse> ExpandAsync(string id, long sizeBytes) =>
        await Controller.ControllerExpandVolumeAsync(
            new() { VolumeId = id, CapacityRange = new() { RequiredBytes = sizeBytes } }, cancellationToken: Token);

    private async Task DeleteAsync(string id) => await Controller.DeleteVolumeAsync(new() { VolumeId = id }, cancellationToken: Token);

    private async Task<ValidateVolumeCapabilitiesResponse> ValidateAsync(string id, params VolumeCapability[] capabilities) =>
        await Controller.ValidateVolumeCapabilitiesAsync(
            new() { VolumeId = id, VolumeCapabilities = { capabilities } }, cancellationToken: Token);

    private static VolumeCapability Filesystem(Mode mode) => new() { Mount = new(), AccessMode = new() { Mode = mode } };

    private static async Task ShouldFailAsync(Task call, StatusCode code)
    {
        RpcException error = await Should.ThrowAsync<RpcException>(call);
        error.StatusCode.ShouldBe(code, error.Message);
    }

    private static async Task<bool> SucceedsAsync(Task call, StatusCode orFailsWith)
    {
        try
        {
            await call;
            return true;
        }
        catch (RpcException e) when (e.StatusCode == orFailsWith)
        {
            return false;
        }
    }
}
