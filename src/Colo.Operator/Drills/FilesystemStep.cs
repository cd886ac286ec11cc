using System.Collections.Concurrent;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Snapshots;
using Colo.Operator.Standbys;
using Colo.Operator.VmAccess;
using Grpc.Core;
using Grpc.Net.Client;
using static Colo.Operator.Drills.StepOutcome;

namespace Colo.Operator.Drills;

/// <summary>
/// Lets a node that holds a claim's snapshot check a clone of it. The clone exists only during that call, so a killed operator leaves
/// nothing behind, and the next one calls again.
/// </summary>
internal sealed class FilesystemStep(SnapshotWatch snapshots, SnapshotSources sources, AgentTunnels tunnels, TimeProvider time)
{
    /// <summary>They are spread over the drill's timeout, which outlasts the restart of an agent.</summary>
    private const int Attempts = 4;

    private readonly ConcurrentDictionary<ObjectKey, Call> calls = new();

    public StepOutcome Poll(ObjectKey standby, DrillSpec spec, DrillRun run, CancellationToken token)
    {
        if (calls.TryGetValue(standby, out Call? call))
        {
            if (!call.Result.IsCompleted)
            {
                return new Working("The clone's content is being checked.");
            }

            if (call.Result is { IsCompletedSuccessfully: true, Result: Ended ended })
            {
                return ended;
            }

            calls.TryRemove(standby, out _);
            call.Stop.Dispose();
            return call.Result.GetAwaiter().GetResult();
        }

        ObjectKey key = new(standby.Namespace, run.Snapshots[0]);
        if (Find(key) is null)
        {
            return Gone(key);
        }

        token.ThrowIfCancellationRequested();
        CancellationTokenSource stop = new();
        calls[standby] = new(run.Id, CheckAsync(key, spec, run.Id, stop.Token), stop);
        return new Working("The clone's content is being checked.");
    }

    /// <summary>Ends the Standby's call, unless it belongs to this drill.</summary>
    public async Task EndAsync(ObjectKey standby, DrillRun? except)
    {
        if (calls.TryGetValue(standby, out Call? call) && call.DrillId != except?.Id && calls.TryRemove(standby, out _))
        {
            await call.Stop.CancelAsync();
            await ((Task)call.Result).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            call.Stop.Dispose();
        }
    }

    public Task EndAllAsync() => Task.WhenAll(calls.Keys.Select(standby => EndAsync(standby, except: null)));

    private async Task<StepOutcome> CheckAsync(ObjectKey key, DrillSpec spec, string drillId, CancellationToken token)
    {
        using Subscription hold = sources.Hold(key, DrillMarks.NamePrefix + drillId);
        for (int attempt = 1; Find(key) is { } snapshot; attempt++)
        {
            try
            {
                SourceSnapshot found = await sources.LocateForExportAsync(snapshot, token);
                SnapshotLocation location = found.Location is { Node.Length: > 0 } local ? local : throw new IOException(found.Fault);
                string mode = StandbyMarks.StateOf(snapshot)?.Tags.VolumeMode ?? "";
                using GrpcChannel channel = tunnels.ChannelTo(location.Node);
                CheckFilesystemReply reply = await new Contracts.Agent.AgentClient(channel).CheckFilesystemAsync(
                    new() { Snapshot = location.For(location.Node), IsRaw = mode == "Block", MayMount = spec.MountXfs },
                    cancellationToken: token);
                return DrillVerdicts.OfFilesystem(reply, mode);
            }
            catch (Exception e) when (e is RpcException or IOException or AccessRefusedException or SnapshotException)
            {
                if (attempt == Attempts)
                {
                    string cause = Printable.Of(Cause.Of(e), VolumeStatus.MaxTextLength);
                    return new Ended(DrillReason.FilesystemNotChecked, $"The claim cannot be checked: {DrillVerdicts.Sentence(cause)}");
                }
            }

            await Task.Delay(spec.Timeout.Value / Attempts, time, token);
        }

        return Gone(key);
    }

    private Resource<ReplicatedVolumeSnapshot>? Find(ObjectKey key) =>
        snapshots.Get(key) is { } snapshot && !snapshot.IsBeingRemoved() ? snapshot : null;

    private static Lost Gone(ObjectKey snapshot) => new($"The snapshot {snapshot.Name} of the applied state is gone.");

    private sealed record Call(string DrillId, Task<StepOutcome> Result, CancellationTokenSource Stop);
}
