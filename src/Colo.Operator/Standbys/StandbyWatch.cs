using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Csi.Snapshots;
using Colo.Operator.Options;
using k8s;

namespace Colo.Operator.Standbys;

/// <summary>Caches the Standbys of the operator's namespace while the operator is the leader. Their CRD may be missing.</summary>
internal sealed class StandbyWatch(
    IKubernetes api, ServedTypes served, OperatorOptions options, TimeProvider time, ILogger<StandbyWatch> log)
{
    public static ResourceType<Standby> Type { get; } =
        new(ReplicatedVolume.Group, ReplicatedVolume.Version, Standby.Plural, VolumeDocument.JsonOptions)
        {
            Kind = Standby.KindName,
            MaxObjectBytes = 3 << 19,
        };

    public Informer<Standby> Informer { get; } = new(api, Type, new() { Namespace = options.Namespace, IsTrusted = true }, time, log);

    public string Namespace => options.Namespace;

    public Resource<Standby>? Find(string? name) => name is null ? null : Informer.Get(new(options.Namespace, name));

    public async Task RunAsync(CancellationToken token)
    {
        await served.WaitForAsync([Type], token);
        await Informer.RunAsync(token);
    }
}
