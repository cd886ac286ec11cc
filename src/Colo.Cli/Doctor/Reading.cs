using Colo.Cli.Installation.Cluster;
using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Cli.Doctor;

internal sealed class NotCheckedException(string message, string remedy) : Exception(message)
{
    public const string NeedsRights = "Run the command as an administrator of the cluster.";
    public const string NeedsRepair = "Solve the other problems, and repeat the command.";

    public Finding Finding => new(CheckResult.NotChecked, Message, remedy);
}

/// <summary>The result of a read that may have failed. A check that uses a failed one ends as "not checked", never as OK.</summary>
internal sealed class Reading<T>(T? value, NotCheckedException? failure)
    where T : class
{
    public T Value => value ?? throw failure!;

    /// <summary>For details that a check can do without.</summary>
    public T? OrNull => value;
}

internal static class Reading
{
    public static Reading<T[]> Of<T>(IEnumerable<T> known) => new([.. known], null);

    /// <summary>Lists one of our kinds. A cluster without its CRD has none.</summary>
    /// <param name="scope">Null: all namespaces.</param>
    public static Task<Reading<T[]>> ListAsync<T>(ClusterConnection cluster, string plural, string? scope, CancellationToken token) =>
        OfAsync(
            async () =>
            {
                ResourceType<T> type = new(ReplicatedVolume.Group, ReplicatedVolume.Version, plural, VolumeDocument.JsonOptions);
                try
                {
                    return await InstalledObjects.ListAsync(cluster, type, new() { Namespace = scope }, token);
                }
                catch (ApiException e) when (e.Kind == ApiErrorKind.NotFound)
                {
                    return [];
                }
            },
            token);

    /// <param name="token">The user's cancellation. Any other one is a timeout.</param>
    public static async Task<Reading<T>> OfAsync<T>(Func<Task<T>> read, CancellationToken token)
        where T : class
    {
        try
        {
            return new(await read(), null);
        }
        catch (NotCheckedException e)
        {
            return new(null, e);
        }
        catch (ApiException e)
        {
            return new(null, e.Kind == ApiErrorKind.Forbidden
                ? new($"{ClusterFault.AfterForbidden(e.Message)}.", NotCheckedException.NeedsRights)
                : new(e.Message, NotCheckedException.NeedsRepair));
        }
        catch (OperationCanceledException) when (!token.IsCancellationRequested)
        {
            return new(null, new("The pod did not answer in time.", "Check that the API server reaches it, or raise --timeout."));
        }
    }
}
