using System.Globalization;
using Colo.Kubernetes;

namespace Colo.Operator.Cluster;

/// <summary>The informer's version of one object, or the result of a later write by this process. Not thread-safe.</summary>
internal sealed class NewestVersion<T>
{
    private Resource<T>? informed;
    private Resource<T>? newest;

    public Resource<T> Value => newest ?? throw new InvalidOperationException("no reconcile has begun");

    public void Begin(Resource<T> fromInformer)
    {
        if (!ReferenceEquals(informed, fromInformer))
        {
            // The informer may lag several writes behind, and would then show an answered request again. A version below the informer's
            // previous one means that the cluster was restored from a backup.
            bool lags = VersionOf(informed) < VersionOf(fromInformer) && VersionOf(fromInformer) < VersionOf(newest);
            informed = fromInformer;
            newest = lags ? newest : fromInformer;
        }
    }

    public void Wrote(Resource<T>? latest) => newest = latest ?? newest;

    private static ulong? VersionOf(Resource<T>? resource) =>
        ulong.TryParse(resource?.ResourceVersion, CultureInfo.InvariantCulture, out ulong version) ? version : null;
}
