using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Operator.Vms.Services;

/// <summary>A VM's Service and its EndpointSlice. A selector would not do, because the pods are in another namespace.</summary>
internal static class ServiceManifests
{
    /// <summary>
    /// Label on a VM's Service and EndpointSlice. The operator changes only objects with this label. Unlike an owner's UID, it survives a
    /// restore from a backup.
    /// </summary>
    public const string Label = "colo.dev/service-of-vm";

    public static ObjectKey SliceKeyOf(ObjectKey vm) => vm with { Name = $"{vm.Name}-colo-vm" };

    public static JsonNode Service(Resource<ProtectedVirtualMachine> vm) => ToJson(new
    {
        metadata = new
        {
            name = vm.Key.Name,
            labels = new JsonObject { [Label] = vm.Key.Name },
            ownerReferences = OwnedBy(VmWatch.Type.ApiVersion, ProtectedVirtualMachine.KindName, vm.Key.Name, vm.Uid),
        },
        spec = new
        {
            type = vm.Value.Spec.ServiceType,
            ipFamilyPolicy = "SingleStack",
            ipFamilies = (string[])["IPv4"],
            ports = ServiceEndpoint.PortsOf(vm.Value.Spec.Networks).Select(
                p => new { name = p.Port.EffectiveName, protocol = p.Port.Protocol, port = p.Port.Port, targetPort = p.TargetPort }),
        },
    });

    public static JsonNode Slice(ObjectKey vm, string serviceUid, ServiceEndpoint endpoint) => ToJson(new
    {
        metadata = new
        {
            name = SliceKeyOf(vm).Name,
            labels = new JsonObject
            {
                [Label] = vm.Name,
                ["kubernetes.io/service-name"] = vm.Name,
                ["endpointslice.kubernetes.io/managed-by"] = "operator.colo.dev",
            },
            ownerReferences = OwnedBy("v1", "Service", vm.Name, serviceUid),
        },
        addressType = "IPv4",
        endpoints = new[] { new { addresses = new[] { endpoint.Address }, nodeName = endpoint.Node, conditions = new { ready = true } } },
        ports = endpoint.Ports.Select(p => new { name = p.Port.EffectiveName, protocol = p.Port.Protocol, port = p.TargetPort }),
    });

    private static object[] OwnedBy(string apiVersion, string kind, string name, string uid) =>
        [new { apiVersion, kind, name, uid, controller = true }];

    private static JsonNode ToJson(object manifest) => JsonSerializer.SerializeToNode(manifest, VolumeDocument.JsonOptions)!;
}
