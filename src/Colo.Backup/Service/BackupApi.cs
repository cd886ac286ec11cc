using System.Buffers.Text;
using Colo.Backup.Checks;
using Colo.Backup.Options;
using Colo.Backup.Restic;
using Colo.Backup.Restores;
using Colo.Backup.Retention;
using Colo.Backup.Uploads;
using Colo.Backup.Work;
using Colo.Contracts;
using Grpc.Core;

namespace Colo.Backup.Service;

/// <summary>Validates the calls of colo_backup.proto, and turns them into jobs.</summary>
internal sealed class BackupApi(
    Jobs jobs,
    Repositories repositories,
    BackupFiles files,
    Uploader uploader,
    Pruner pruner,
    DeletionMarks marks,
    PromotionNotes promotions,
    Checker checker,
    Differences differences,
    RestoreExports exports,
    RestoreListener listener) : BackupService.BackupServiceBase
{
    private const int MaxTagLength = SnapshotOrigin.MaxLabelsLength;
    private const int MaxSources = 16;

    public override async Task<UploadBackupReply> Upload(UploadBackupRequest request, ServerCallContext context)
    {
        Require(
            request.Snapshot is not null && new SnapshotIdentity(request.Snapshot) { Owner = "" }.IsValid,
            "snapshot: needs a valid ID, time and size");
        RequireSources("sources", request.Sources, request.Snapshot!.Id);
        RequireBase(request.Base);
        Require(
            request.Tags is null
                || BackupFiles.TagFields.All(field => field.Accessor.GetValue(request.Tags) is string { Length: <= MaxTagLength }),
            $"tags: each has at most {MaxTagLength} characters");
        Require(
            request.VmDefinition.Length <= VmDefinition.MaxEncodedLength && Base64.IsValid(request.VmDefinition),
            $"vm_definition: at most {VmDefinition.MaxEncodedLength} characters of Base64");
        string name = UploadName(request.Repository, request.Snapshot!.Id);
        (Job job, bool isDone) = await jobs.PollAsync(name, request, async (running, token) =>
        {
            UploadProgress progress = new(TimeProvider.System);
            running.State = progress;
            await promotions.RequireOwnerAsync(request.Repository, Promotion.Parse(request.Tags?.Promotion), token);
            repositories.Use.HasUploads = true;
            StoredBackup backup = await uploader.RunAsync(() => (UploadBackupRequest)running.Request, running.Scan, progress, token);
            checker.Find(request.Repository)?.Stored(Parse(backup.Reference).Name, backup.Unreadable);
            await exports.CloseDamagedAsync(request.Repository);
            running.State = new UploadBackupReply(progress.Report())
            {
                Reference = backup.Reference,
                StoredBytes = backup.StoredBytes,
                CompletedUnixMilliseconds = backup.CompletedUnixMilliseconds,
                Unreadable = backup.Unreadable,
            };
        });
        return job.State switch
        {
            UploadBackupReply complete => isDone ? complete : new(complete) { Reference = "" },
            UploadProgress progress => new(progress.Report())
            {
                Failure = !job.Attempt.IsCompleted && progress.StoredBytes > 0 ? null : job.Failure,
            },
            _ => new(),
        };
    }

    public override async Task<CancelBackupReply> Cancel(CancelBackupRequest request, ServerCallContext context)
    {
        await jobs.CancelAsync(UploadName(request.Repository, request.SnapshotId));
        return new();
    }

    public override Task<ForgetBackupReply> Forget(ForgetBackupRequest request, ServerCallContext context) =>
        ReleaseAsync("forgetting", request, async (repository, name, token) =>
        {
            await pruner.ForgetAsync(repository, name, token);
            checker.Find(repository.Path)?.Forget(name);
        });

    public override Task<ForgetBackupReply> MarkDeleted(ForgetBackupRequest request, ServerCallContext context) =>
        ReleaseAsync("deleting", request, (repository, name, token) => marks.AddAsync(repository.Path, name, token));

    public override async Task<ListBackupsReply> List(ListBackupsRequest request, ServerCallContext context)
    {
        string prefix = request.Prefix.TrimEnd('/');
        Require(prefix.Length == 0 || Repositories.IsPath(prefix), "prefix: the path of a repository, or its first parts");
        Require(
            request.PageToken.Length == 0 || (request.PageToken.Split(':') is [string path, _] && Repositories.IsPath(path)),
            "page_token: not from a former reply");
        try
        {
            repositories.Use.IsFollowed |= request.Follows;
            return await new Catalog(repositories, files, marks, promotions, request)
                .ListAsync(prefix, request.PageToken, context.CancellationToken);
        }
        catch (BackupException e)
        {
            return new() { Failure = BackupException.Describe(e) };
        }
    }

    public override async Task<OpenBackupReply> Open(OpenBackupRequest request, ServerCallContext context)
    {
        BackupReference reference = Parse(request.Reference);
        RequireBase(request.Base);
        OpenBackupReply? reply = exports.TryDescribe(request);
        if (reply is null)
        {
            string name = JobName(
                $"opening {(request.RandomAccess ? "parts of " : "")}{(request.SkipDamaged ? "the rest of " : "")}{reference}"
                    + (request.Base is { } since ? $" with the base {since.SnapshotId} {since.Reference}".TrimEnd() : ""),
                request.Namespace);
            (Job job, _) = await jobs.PollAsync(name, request, async (running, token) =>
            {
                try
                {
                    BackupReader reader = await BackupReader.OpenAsync(repositories, files, reference, request, token);
                    await exports.AddAsync(
                        request,
                        reader,
                        request.Base is null ? null : await differences.FindAsync(reader, () => (OpenBackupRequest)running.Request, token));
                }
                catch (BackupException e) when (e.Reason is FailureReason.DamagedRepository or FailureReason.NoSuchBackup)
                {
                    checker.Find(reference.Repository)?.Doubt(reference.Name);
                    throw;
                }
            });
            reply = exports.TryDescribe(request) ?? new() { Failure = job.Failure };
            if (reply.Skipped is not null)
            {
                checker.Find(reference.Repository)?.Doubt();
            }
        }

        reply.Location?.Address = listener.Address;
        return reply;
    }

    public override async Task<CheckBackupReply> Check(CheckBackupRequest request, ServerCallContext context)
    {
        RequireRepository(request.Repository);
        Require(request.Backup.Length == 0 || BlobId.IsName(request.Backup), "backup: 64 hexadecimal digits");
        Require(request.Demand.Length <= BackupCheck.MaxRequestLength, $"demand: at most {BackupCheck.MaxRequestLength} characters");
        BackupFailure? notKept = request.Keeps ? await KeepAsync(request, context.CancellationToken) : null;
        CheckBackupReply reply = await checker.PollAsync(request);
        reply.Failure ??= notKept;
        await (request.Demand.Length > 0 && !reply.IsRunning ? exports.CloseDamagedAsync(request.Repository) : Task.CompletedTask);
        return reply;
    }

    public override async Task<PromoteBackupReply> Promote(PromoteBackupRequest request, ServerCallContext context)
    {
        RequireRepository(request.Repository);
        (Promotion take, Promotion withdraw) = (Promotion.Parse(request.Take), Promotion.Parse(request.Withdraw));
        Require($"{take}" == request.Take && $"{withdraw}" == request.Withdraw, "take and withdraw: TERM-SITE");
        (string path, CancellationToken token) = (request.Repository, context.CancellationToken);
        try
        {
            await (withdraw == Promotion.None ? Task.CompletedTask : promotions.WithdrawAsync(path, withdraw, token));
            Promotion[] noted =
                await (take == Promotion.None ? promotions.ListAsync(path, token) : promotions.TakeAsync(path, take, token));
            return new() { Promotions = string.Join(',', noted.AsEnumerable()) };
        }
        catch (BackupException e)
        {
            return new() { Failure = BackupException.Describe(e) };
        }
    }

    /// <summary>Ends the upload that the request names, and releases each of its backups.</summary>
    private async Task<ForgetBackupReply> ReleaseAsync(
        string operation, ForgetBackupRequest request, Func<Repository, string, CancellationToken, Task> release)
    {
        BackupReference? reference = request.Reference.Length > 0 ? Parse(request.Reference) : null;
        string? upload = reference is null || request.SnapshotId.Length > 0 ? UploadName(request.Repository, request.SnapshotId) : null;
        string job = JobName($"{operation} {reference?.ToString() ?? $"the {upload}"}", request.Namespace);
        (Job polled, bool isDone) = await jobs.PollAsync(job, request, async (_, token) =>
        {
            await (upload is null ? Task.CompletedTask : jobs.CancelAsync(upload));
            if (await repositories.TryOpenAsync(reference?.Repository ?? request.Repository, token) is not { } repository)
            {
                return;
            }

            IEnumerable<string> named =
                reference is not null && await MayForgetAsync(repository, reference.Name, request.Namespace, token) ? [reference.Name] : [];
            IEnumerable<string> ofSnapshot = (upload is null ? [] : await files.ListAsync(repository, damaged: null, token))
                .Where(backup => backup.Stored.Snapshot.Id == request.SnapshotId && backup.Stored.BelongsTo(request.Namespace))
                .Select(backup => backup.Name);
            foreach (string name in named.Union(ofSnapshot, StringComparer.Ordinal))
            {
                await release(repository, name, token);
            }
        });
        return new() { Done = isDone, Failure = polled.Failure };
    }

    /// <returns>The failure, because a target that may only be read must still be checked.</returns>
    private async Task<BackupFailure?> KeepAsync(CheckBackupRequest request, CancellationToken token)
    {
        try
        {
            await marks.RemoveAsync(request.Repository, request.Backup, token);
            return null;
        }
        catch (BackupException e)
        {
            return BackupException.Describe(e);
        }
    }

    /// <summary>A damaged file has no tags and no use. The namespace of its path may remove it, so that a deletion can end.</summary>
    private async Task<bool> MayForgetAsync(Repository repository, string name, string asker, CancellationToken token)
    {
        try
        {
            return (await repository.ListAsync(Repository.Snapshots, token)).Find(file => file.Name == name) is { Name: not null } found
                && (asker.Length == 0 || (await files.TryReadAsync(repository, found, token))?.Stored.BelongsTo(asker) == true);
        }
        catch (BackupException e) when (e.Reason == FailureReason.DamagedRepository)
        {
            return StoredBackup.NamespaceIn(repository.Path) == asker;
        }
        catch (BackupException e) when (e.Reason == FailureReason.MixedRepository)
        {
            return false;
        }
    }

    /// <summary>Namespaces must not share a job, because its result depends on the namespace.</summary>
    private static string JobName(string operation, string asker)
    {
        Require(asker.Length == 0 || Repositories.IsPath(asker), "namespace: a-z, 0-9 and '-'");
        return asker.Length == 0 ? operation : $"{operation} for {asker}";
    }

    private static void RequireSources(string field, IList<SnapshotLocation> sources, string snapshotId) => Require(
        sources.Count <= MaxSources
            && sources.All(source => source.Id == snapshotId && source.Export.Length > 0 && BackupOptions.IsAddress(source.Address)),
        $"{field}: at most {MaxSources}, each with the snapshot's ID, an export, and host:port or unix:/path");

    private static void RequireBase(BackupBase? named)
    {
        if (named is not null)
        {
            Require(SnapshotIdentity.IsId(named.SnapshotId), "base.snapshot_id: 16 hexadecimal digits");
            Require(named.Reference.Length == 0 || BackupReference.TryParse(named.Reference) is not null, "base.reference: REPOSITORY/ID");
            RequireSources("base.sources", named.Sources, named.SnapshotId);
        }
    }

    private static void RequireRepository(string repository) =>
        Require(Repositories.IsPath(repository), "repository: one to three parts of a-z, 0-9 and '-', at most 135 characters in all");

    private static string UploadName(string repository, string snapshotId)
    {
        RequireRepository(repository);
        Require(SnapshotIdentity.IsId(snapshotId), "the snapshot's ID: 16 hexadecimal digits");
        return $"upload of snapshot {snapshotId} to {repository}";
    }

    private static BackupReference Parse(string text)
    {
        BackupReference? reference = BackupReference.TryParse(text);
        Require(reference is not null, "reference: REPOSITORY/ID, where the ID has 64 hexadecimal digits");
        return reference!;
    }

    private static void Require(bool holds, string rule)
    {
        if (!holds)
        {
            throw new RpcException(new(StatusCode.InvalidArgument, rule));
        }
    }
}
