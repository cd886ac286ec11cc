using System.Net;
using Colo.Agent.Cluster;
using Colo.Agent.Options;
using Colo.Contracts;
using Colo.Nbd.Client;
using Colo.Nbd.Wire;
using Colo.Replication;

namespace Colo.Agent.Volumes;

/// <summary>Fills the disks of new volumes. A fill retries until it succeeds, its source changes, or its primary is closed.</summary>
public sealed class VolumeFiller(
    AgentOptions options,
    FillablePrimaries primaries,
    SourceAddresses addresses,
    RecordStores records,
    PrimaryLinks links,
    PeerClients clients,
    TimeProvider time,
    ILogger<VolumeFiller> log)
{
    private static readonly Backoff Pauses = new(TimeSpan.FromMilliseconds(500), TimeSpan.FromSeconds(30));

    /// <summary>A pause after rejected content is this many times as long as the attempt, in case its server keeps changing it.</summary>
    private const int RejectionPauseFactor = 10;

    private readonly SemaphoreSlim slots = new(options.Source.MaxFills);
    private readonly Confinement confinement = Confinement.OfThisProcess with { SharesRoot = options.Source.SharedRoot };

    /// <exception cref="VolumeFaultException">The request is invalid, or this node has no such primary that waits for its fill.</exception>
    public void Start(FillRequest request)
    {
        if (FaultOf(request) is { } fault)
        {
            throw new VolumeFaultException(VolumeFaultKind.InvalidArgument, fault);
        }

        (string uid, long term) = (request.Volume.Uid, request.Volume.Term);
        if (primaries.Find(uid) is not { } primary || primary.Served.Spec.Term != term || !primary.Served.AwaitsFill())
        {
            throw new VolumeFaultException(
                VolumeFaultKind.Precondition, $"this node has no primary of volume {uid} in term {term} that waits to be filled");
        }

        primary.Start(request, time, (target, token) => FillAsync(primary, target, request, token));
    }

    /// <summary>Returns a stream on which the volume's fill expects an NBD server.</summary>
    /// <exception cref="IOException">The fill does not wait for an upload now.</exception>
    public Stream ConnectUpload(string uid) => primaries.Find(uid) is { } primary && primary.Upload.TryConnect() is { } stream
        ? stream
        : throw new IOException("the volume's primary does not wait for an upload now");

    private async Task FillAsync(FillablePrimary primary, FillTarget target, FillRequest request, CancellationToken token)
    {
        await primary.Served.Replica.Confirmed.WaitAsync(token);
        string? logged = null;

        // A user sets the pace of an upload, so it takes no slot. The operator shares the sessions among namespaces instead.
        SemaphoreSlim? slot = request.Upload ? null : slots;
        for (TimeSpan pause = Pauses.First; ; pause = Pauses.After(pause))
        {
            await using Stream? upload = request.Upload ? await primary.Upload.AcceptAsync(target, token) : null;
            if (slot?.CurrentCount == 0 && target.Report.Step != FillStep.Failed)
            {
                target.Show(FillStep.Waiting, 0, 0, $"Its node is filling {options.Source.MaxFills} other volumes.");
            }

            await (slot?.WaitAsync(token) ?? Task.CompletedTask);
            (long start, long doneBefore) = (time.GetTimestamp(), target.Report.DoneBytes);
            FillException failure;
            try
            {
                if (await target.IsWantedAsync(token))
                {
                    await (upload is null
                        ? CopyAsync(primary, target, request, token)
                        : UploadFill.CopyAsync(upload, target, options.Source.Timeout, token));
                    await target.FinishAsync(token);
                    log.Filled(request.Volume.Uid);
                }

                primary.DeleteDownloads();
                return;
            }
            catch (Exception e) when (!token.IsCancellationRequested)
            {
                // The sources turn their own errors into a FillException. Any other one is from this node or the record.
                failure = e as FillException ?? new($"The agent of {options.NodeName} failed, and retries: {e.Message}", e);
            }
            finally
            {
                slot?.Release();
            }

            if (logged != failure.Message)
            {
                log.FillInterrupted(request.Volume.Uid, Printable.Of(logged = failure.Message));
            }

            pause = target.Report.DoneBytes > doneBefore || request.Upload ? Pauses.First : pause;
            target.Failed(failure);
            int factor = failure.RejectsContent || failure.LacksRoom ? RejectionPauseFactor : 0;
            await Task.Delay(pause + (time.GetElapsedTime(start) * factor), time, token);
        }
    }

    private Task CopyAsync(FillablePrimary primary, FillTarget target, FillRequest request, CancellationToken token) =>
        primary.IsInUse && request.RevertTo.Length > 0
            ? throw FillException.Waiting("A guest is still connected. Stop it, and the revert starts.")
        : request.RevertTo.Length > 0 && target.Access?.Snapshot is { } backup
            ? SnapshotFills.ApplyAsync(primary.Served, target, request.RevertTo, backup, clients, token)
        : request.RevertTo.Length > 0 ? SnapshotFills.RevertAsync(primary.Served, target, request.RevertTo, token)
        : request.Access?.Snapshot is not null ? SnapshotFills.RestoreAsync(target, clients, token)
        : request.SourceUid.Length > 0 ? CopyVolumeAsync(primary.Served.Spec, target, request, token)
        : request.Nbd.Length > 0 ? CopyExportAsync(target, request.Nbd, token)
        : Uri.TryCreate(request.Url, UriKind.Absolute, out Uri? url)
            ? new HttpImage(target, new(url, target.Access, target.HasChecksum, addresses, options.Source), primary, confinement)
                .CopyAsync(token)
        : throw new FillException("The URL is malformed. Correct it.");

    private async Task CopyExportAsync(FillTarget target, string uri, CancellationToken token)
    {
        await using NbdClientDevice export = await ConnectAsync(uri, target.HasChecksum, token);
        await using CancellationTokenRegistration stopping = token.Register(export.Abort);

        // NBD has no validator. Only a checksum detects an export that changed between two attempts.
        string version = VolumeFill.IdOf(FormattableString.Invariant($"{export.LengthBytes}"));
        target.Inspect(version);
        if (export.LengthBytes == 0)
        {
            throw new FillException("The NBD export is empty. Correct the URI.");
        }

        await target.CopyAsync(export, version, _ => new("A read of the NBD export failed. Check its server. The copy resumes."), token);
        await target.VerifyDiskAsync(export.LengthBytes, [], token);
    }

    private async Task<NbdClientDevice> ConnectAsync(string uri, bool hasChecksum, CancellationToken token)
    {
        try
        {
            NbdEndpoint named = NbdEndpoint.Parse(uri) is { Host: not null, UseTls: false } tcp ? tcp : throw new FormatException();
            PlainSource.RequireChecksum(hasChecksum, named.Host);
            IPAddress[] allowed = await addresses.ResolveAsync(named.Host!, named.Port, token);
            for (int i = 0; ; i++)
            {
                try
                {
                    NbdEndpoint endpoint = NbdEndpoint.Tcp(allowed[i].ToString(), named.Port, named.ExportName);
                    NbdClientOptions client = new() { Endpoint = endpoint, RequestTimeout = options.Source.Timeout };
                    return await NbdClient.ConnectAsync(client, token);
                }
                catch (NbdClientException e) when (e.Kind == NbdClientErrorKind.Unreachable && i + 1 < allowed.Length)
                {
                }
            }
        }
        catch (Exception e) when (e is not FillException && !token.IsCancellationRequested)
        {
            throw new FillException(
                e switch
                {
                    FormatException => "The URI must be nbd://HOST[:PORT][/EXPORT]. Correct it.",
                    NbdClientException { Kind: NbdClientErrorKind.Refused } =>
                        "The NBD export does not exist, or its server denies access. Check the export's name.",
                    NbdClientException { Kind: NbdClientErrorKind.Tls } => "The NBD server requires TLS. Use an https:// URL instead.",
                    NbdClientException { Kind: NbdClientErrorKind.Unreachable } =>
                        "The NBD server is unreachable from the primary's node. Check the URI and the network.",
                    _ => "The server does not answer with valid NBD. Check the URI.",
                },
                e);
        }
    }

    private async Task CopyVolumeAsync(ReplicaSpec own, FillTarget target, FillRequest request, CancellationToken token)
    {
        await using NbdClientDevice source = await OpenVolumeAsync(own, request, token);
        await using CancellationTokenRegistration stopping = token.Register(source.Abort);
        FillException changed = FillException.Waiting("The source was used or moved during the copy, so the copy starts again.");
        await target.CopyAsync(source, VolumeFill.IdOf(source.Export.Description), Unreadable, token);
        await using NbdClientDevice afterwards = await OpenVolumeAsync(own, request, token);
        if (afterwards.Export.Description != source.Export.Description)
        {
            throw changed;
        }

        // The use or the end of the source's primary closes the connection.
        FillException Unreadable(long offset) => source.State != NbdClientState.Connected ? changed : new(
            $"The source volume {request.SourceName} cannot read a block within "
            + $"{SnapshotFills.Name([new(offset, Math.Min(FillTarget.ChunkBytes, source.LengthBytes - offset))])}. "
            + "Its status names the remedy. The copy resumes.");
    }

    private async Task<NbdClientDevice> OpenVolumeAsync(ReplicaSpec own, FillRequest request, CancellationToken token)
    {
        try
        {
            ReplicaSpec source = own with { Namespace = request.SourceNamespace, Name = request.SourceName, Uid = request.SourceUid };
            VolumeRecord record = await records.Of(source).ReadAsync(token) ?? throw new IOException("it has no disk yet");
            string export = FillablePrimaries.ExportNameOf(new(source.Namespace, source.Name, source.Uid), options.NodeName, own);
            return await links.OpenExportAsync(record.Primary, export, options.Source.Timeout, token);
        }
        catch (Exception e) when (e is IOException or InvalidDataException)
        {
            throw FillException.Waiting($"The source volume {request.SourceName} cannot be copied now: {e.Message}", e);
        }
    }

    private static string? FaultOf(FillRequest request) =>
        new[] { request.Url, request.Nbd, request.SourceUid, request.Access?.Snapshot?.Export + request.RevertTo }
            .Count(s => s.Length > 0) != (request.Upload ? 0 : 1)
            ? "expected exactly one of url, nbd, source_uid, access.snapshot, revert_to and upload"
        : request.RevertTo.Length > 0 && !SnapshotIdentity.IsId(request.RevertTo) ? "revert_to: expected 16 hexadecimal digits"
        : request.Checksum.Length > 0 && request.Checksum.Split(':') is not ["sha256" or "sha512", _]
            ? "checksum: expected sha256:HEX or sha512:HEX"
        : request.Access?.Authorization.AsSpan().ContainsAnyExceptInRange(' ', '~') == true
            ? "access.authorization: expected one line of ASCII"
        : request.SourceUid.Length > 0 && !new[] { request.SourceUid, request.SourceNamespace, request.SourceName }.All(VolumeRules.IsName)
            ? "source_uid, source_namespace and source_name: expected 1-63 of [a-z0-9-]"
        : null;
}
