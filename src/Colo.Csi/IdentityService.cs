using Grpc.Core;
using ServiceType = Colo.Csi.PluginCapability.Types.Service.Types.Type;

namespace Colo.Csi;

/// <summary>The operator and the agents share it, because all parts of a CSI driver must report the same capabilities.</summary>
public sealed class IdentityService : Identity.IdentityBase
{
    private static readonly string Version = typeof(IdentityService).Assembly.GetName().Version!.ToString(3);

    public override Task<GetPluginInfoResponse> GetPluginInfo(GetPluginInfoRequest request, ServerCallContext context) =>
        Task.FromResult(new GetPluginInfoResponse { Name = CsiDriver.Name, VendorVersion = Version });

    public override Task<GetPluginCapabilitiesResponse> GetPluginCapabilities(
        GetPluginCapabilitiesRequest request, ServerCallContext context) =>
        Task.FromResult(new GetPluginCapabilitiesResponse
        {
            Capabilities =
            {
                Capability(ServiceType.ControllerService),
                Capability(ServiceType.VolumeAccessibilityConstraints),
                Capability(ServiceType.GroupControllerService),
                new PluginCapability { VolumeExpansion = new() { Type = PluginCapability.Types.VolumeExpansion.Types.Type.Online } },
            },
        });

    public override Task<ProbeResponse> Probe(ProbeRequest request, ServerCallContext context) =>
        Task.FromResult(new ProbeResponse { Ready = true });

    private static PluginCapability Capability(ServiceType type) => new() { Service = new() { Type = type } };
}
