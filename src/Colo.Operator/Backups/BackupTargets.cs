using Colo.Contracts;
using Colo.Hosting;
using Colo.Kubernetes;
using Colo.Operator.Options;
using k8s;
using k8s.Models;

namespace Colo.Operator.Backups;

/// <summary>The targets of --backup-target.</summary>
internal sealed class BackupTargets : IDisposable
{
    public BackupTargets(IKubernetes api, OperatorOptions options, TimeProvider time, CertificateFiles? certificates = null)
    {
        ResourceClient<V1EndpointSlice> slices = new(api, new("discovery.k8s.io", "v1", "endpointslices"), time);
        All = [.. options.BackupTargets.Select(t => new BackupConnection(t.Key, t.Value, options.Namespace, slices, certificates))];
    }

    public IReadOnlyList<BackupConnection> All { get; }

    public BackupConnection? Find(string? name) => All.FirstOrDefault(known => known.Target == name);

    public BackupFailure Unknown(string name) => new()
    {
        Reason = BackupReason.UnknownTarget,
        Message = $"there is no backup target '{Printable.Of(name, maxLength: 63)}'. Add it to the chart's value backup.targets"
            + (All.Count == 0 ? "" : $", or use {string.Join(" or ", All.Select(known => known.Target).Order(StringComparer.Ordinal))}"),
    };

    public void Dispose()
    {
        foreach (BackupConnection connection in All)
        {
            connection.Dispose();
        }
    }
}
