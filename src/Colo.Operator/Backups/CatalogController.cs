using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Options;
using k8s;
using k8s.Models;

namespace Colo.Operator.Backups;

/// <summary>Answers the ConfigMaps of <see cref="BackupCatalog"/>.</summary>
internal sealed class CatalogController(
    IKubernetes api, BackupTargets targets, OperatorOptions options, TimeProvider time, ILogger<CatalogController> log)
    : IControllerSource, IReconciler
{
    private static readonly ResourceType<V1ConfigMap> Type = new("", "v1", "configmaps");

    private static readonly TimeSpan ListTimeout = TimeSpan.FromMinutes(4), ForgetPoll = TimeSpan.FromSeconds(1);

    /// <summary>The client deletes its request, unless it is killed.</summary>
    private static readonly TimeSpan Lifetime = TimeSpan.FromMinutes(10);

    private readonly ResourceClient<V1ConfigMap> client = new(api, Type, time);
    private readonly Informer<V1ConfigMap> requests = new(
        api, Type, new() { Namespace = options.Namespace, LabelSelector = BackupCatalog.RequestLabel, IsTrusted = true }, time, log);

    public IEnumerable<ControllerDefinition> DefineControllers() =>
        [new("backupcatalog", this) { Watches = [KeySources.Changes(requests)] }];

    public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        if (requests.Get(key) is not { IsBeingDeleted: false } request)
        {
            return ReconcileResult.Done;
        }

        TimeSpan left = request.Metadata.CreationTimestamp!.Value.ToUniversalTime() + Lifetime - time.GetUtcNow().UtcDateTime;
        if (left <= TimeSpan.Zero)
        {
            await client.DeleteAsync(key, request.Uid, token);
            return ReconcileResult.Done;
        }

        if (request.Value.BinaryData?.ContainsKey(BackupCatalog.AnswerKey) != true)
        {
            await AnswerAsync(request, await PageForAsync(request, token), token);
        }

        return ReconcileResult.After(left);
    }

    private async Task<byte[]> PageForAsync(Resource<V1ConfigMap> request, CancellationToken token)
    {
        string name = ValueOf(request, BackupCatalog.TargetKey);
        if (targets.Find(name) is not { } target)
        {
            return CatalogPages.Failed(targets.Unknown(name));
        }

        using CancellationTokenSource limit = new(ListTimeout, time);
        using CancellationTokenSource either = CancellationTokenSource.CreateLinkedTokenSource(limit.Token, token);
        try
        {
            ListBackupsReply listed = ValueOf(request, BackupCatalog.PurgeKey) is [_, ..] references
                ? await PurgeAsync(target, references.Split('\n'), either.Token)
                : await target.ListAsync("", either.Token);
            return CatalogPages.Encode(listed, ValueOf(request, BackupCatalog.AfterKey));
        }
        catch (OperationCanceledException) when (!token.IsCancellationRequested)
        {
            return CatalogPages.Failed(new()
            {
                Reason = BackupReason.TargetUnavailable,
                Message = $"the target {name} has not answered within {new Duration(ListTimeout)}. Try again",
            });
        }
    }

    /// <summary>Forgets only deleted backups, so that no single request removes one. It stops at the first failure.</summary>
    private async Task<ListBackupsReply> PurgeAsync(BackupConnection target, string[] references, CancellationToken token)
    {
        ListBackupsReply purged = new();
        foreach (IGrouping<string, string> wanted in references.GroupBy(StoredBackup.RepositoryIn, StringComparer.Ordinal))
        {
            ListBackupsReply listed = await target.ListAsync(wanted.Key, token);
            if (listed.Failure is not null)
            {
                return listed;
            }

            foreach (StoredBackup backup in listed.Backups.Where(b => b.DeletedAt is not null && wanted.Contains(b.Reference)))
            {
                ForgetBackupReply reply;
                while ((reply = await target.ForgetAsync(new() { Reference = backup.Reference })) is { Done: false, Failure: null })
                {
                    await Task.Delay(ForgetPoll, time, token);
                }

                if (!reply.Done)
                {
                    return new() { Failure = reply.Failure };
                }

                purged.Backups.Add(backup);
            }
        }

        return purged;
    }

    private async Task AnswerAsync(Resource<V1ConfigMap> request, byte[] page, CancellationToken token)
    {
        JsonObject patch = new() { ["binaryData"] = new JsonObject { [BackupCatalog.AnswerKey] = Convert.ToBase64String(page) } };

        // If the request is gone, the client has given up.
        await client.PatchIfUnchangedAsync(request, patch, subresource: null, token).OrNullAsync(ApiErrorKind.NotFound);
    }

    private static string ValueOf(Resource<V1ConfigMap> request, string key) => request.Value.Data.Find(key) ?? "";
}
