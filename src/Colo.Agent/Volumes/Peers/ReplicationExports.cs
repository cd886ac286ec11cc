using System.Collections.Concurrent;
using System.Globalization;
using Colo.Agent.Listeners;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Nbd.Server;
using Colo.Replication;

namespace Colo.Agent.Volumes;

/// <summary>
/// The NBD exports of this node's secondaries, named "uid@term". So a primary with an older term is rejected in the handshake, before it
/// can write. An export may also have a plain name, for a QEMU primary, which has no term.
/// </summary>
public sealed class ReplicationExports(PeerNames peers, TimeProvider time, ILogger<ReplicationExports> log)
    : INbdExportProvider, IReplicationExports
{
    /// <summary>The ID of a snapshot follows it.</summary>
    internal const string SnapshotCheckInfix = "/snapshot-check/";

    /// <summary>A peer may send names of 4,096 characters, and they are logged.</summary>
    private const int MaxTextLength = 256;

    private readonly ConcurrentDictionary<string, Target> targets = new(StringComparer.Ordinal);
    private readonly PeerLogLimit limit = new(time);

    private sealed record Target(
        long Term,
        SecondaryExports? Exports,
        Func<bool, CancellationToken, ValueTask<string?>> Refusal,
        Func<NbdPeer, CancellationToken, ValueTask<string?>>? AgentRefusal);

    public static string ChecksumsOf(string target) => target + "/checksums";

    public static string DigestsOf(string target) => target + "/digests";

    public static string RepairsOf(string target) => target + "/repairs";

    public static string DamageOf(string target) => target + "/damage";

    public static string NameOf(string uid, long term) => string.Create(CultureInfo.InvariantCulture, $"{uid}@{term}");

    public void Announce(string uid, long term) => targets[uid] = new(term, null, (_, _) => new("it is not started yet"), null);

    public void Serve(
        string uid,
        long term,
        SecondaryExports exports,
        Func<bool, CancellationToken, ValueTask<string?>> refusal,
        Func<NbdPeer, CancellationToken, ValueTask<string?>>? agentRefusal = null) =>
        targets[uid] = new(term, exports, refusal, agentRefusal);

    /// <summary>Publishes a secondary. The simulator passes a function that wraps the device to which the primary writes.</summary>
    public SecondaryExports Publish(SecondaryOffer secondary, Func<ReplicationTarget, IBlockDevice>? expose)
    {
        SecondaryExports exports = SecondaryExports.Of(secondary with { AnnouncementRefused = LogRefusal }, expose);
        ReplicaSpec spec = secondary.State.Spec;
        Serve(
            spec.Uid,
            spec.Term,
            exports,
            secondary.RefusalAsync,
            (peer, token) => secondary.RefusalOfAgentAsync(new PeerAgent(peers, peer), token));
        return exports;

        void LogRefusal(string reason)
        {
            if (limit.MayLog(secondary.State.Spec.Uid, out _))
            {
                secondary.AnnouncementRefused(Printable.Of(reason, VolumeStatus.MaxTextLength));
            }
        }
    }

    ISecondaryExports IReplicationExports.Publish(SecondaryOffer secondary) => Publish(secondary, expose: null);

    public void Remove(string uid) => targets.TryRemove(uid, out _);

    /// <summary>Lists only what the peer may open, so that an agent learns nothing about the volumes of other nodes.</summary>
    public async ValueTask<IReadOnlyList<NbdExport>> ListAsync(NbdPeer peer, CancellationToken cancellationToken)
    {
        List<NbdExport> open = [];
        if (peers.RefusalOfAgent(peer) is null)
        {
            foreach (Target target in targets.Values)
            {
                if (await AgentRefusalAsync(target, peer, cancellationToken) is null)
                {
                    open.AddRange(new[] { target.Exports?.Target, target.Exports?.Plain }.OfType<NbdExport>());
                }
            }
        }

        return open;
    }

    public async ValueTask<NbdExportAnswer> FindAsync(string name, NbdPeer peer, CancellationToken cancellationToken)
    {
        NbdExportAnswer answer = peers.RefusalOfAgent(peer) is { } agentRefusal
            ? NbdExportAnswer.RefusedByPolicy(agentRefusal)
            : await FindForAgentAsync(name, peer, cancellationToken);
        if (answer.Export is null && limit.MayLog(peer.Address, out long unlogged))
        {
            log.ReplicationRefused(Printable.Of(name, MaxTextLength), Printable.Of(answer.Message, MaxTextLength), unlogged);
        }

        return answer;
    }

    private static async ValueTask<string?> AgentRefusalAsync(Target target, NbdPeer peer, CancellationToken token) =>
        target.AgentRefusal is null ? null : await target.AgentRefusal(peer, token);

    private async ValueTask<NbdExportAnswer> FindForAgentAsync(string name, NbdPeer peer, CancellationToken token)
    {
        string lastPart = name[(name.LastIndexOf('/') + 1)..];
        string suffix = new[]
            {
                LineageExport.NameOf(""), ChecksumsOf(""), DigestsOf(""), RepairsOf(""), DamageOf(""), SnapshotCheckInfix + lastPart,
            }
            .FirstOrDefault(ending => name.EndsWith(ending, StringComparison.Ordinal)) ?? "";
        name = name[..^suffix.Length];
        int at = name.LastIndexOf('@');
        if (at < 0 || !long.TryParse(name.AsSpan(at + 1), NumberStyles.None, CultureInfo.InvariantCulture, out long term))
        {
            return await FindPlainAsync(name, peer, token);
        }

        string uid = name[..at];
        if (!targets.TryGetValue(uid, out Target? target))
        {
            // A primary takes an unknown side export for a feature that this agent lacks. But the secondary may have just been closed.
            string absent = $"no secondary of volume {uid} on this node";
            return suffix.Length > 0 ? NbdExportAnswer.RefusedByPolicy(absent) : NbdExportAnswer.Unknown(absent);
        }

        if (term != target.Term)
        {
            return NbdExportAnswer.RefusedByPolicy(term < target.Term
                ? $"term {term} of volume {uid} is outdated: the secondary has term {target.Term}"
                : $"the secondary of volume {uid} has term {target.Term}. It must be prepared with term {term} first");
        }

        if ((await AgentRefusalAsync(target, peer, token) ?? await target.Refusal(suffix.Length > 0, token)) is { } refusal)
        {
            return NbdExportAnswer.RefusedByPolicy($"the secondary of volume {uid}: {refusal}");
        }

        string wanted = target.Exports!.Target.Name + suffix;
        if (suffix.StartsWith(SnapshotCheckInfix, StringComparison.Ordinal))
        {
            return await OpenSnapshotCheckAsync(target.Exports, wanted, lastPart);
        }

        return target.Exports.All.FirstOrDefault(export => export.Name == wanted) is { } found
            ? NbdExportAnswer.Serve(found)
            : NbdExportAnswer.Unknown($"the secondary of volume {uid} has no export '{wanted}'");
    }

    private static async ValueTask<NbdExportAnswer> OpenSnapshotCheckAsync(SecondaryExports exports, string name, string id)
    {
        try
        {
            return await exports.OpenSnapshotCheck(id) is { } device
                ? NbdExportAnswer.Serve(new(name, device))
                : NbdExportAnswer.Unknown("the secondary lacks this snapshot");
        }
        catch (Exception e) when (FaultMapping.IsExpected(e))
        {
            return NbdExportAnswer.RefusedByPolicy(e.Message);
        }
    }

    private async ValueTask<NbdExportAnswer> FindPlainAsync(string name, NbdPeer peer, CancellationToken token)
    {
        List<KeyValuePair<string, Target>> named = targets.Where(t => t.Value.Exports?.Plain?.Name == name).ToList();
        if (named.Count > 1)
        {
            // Guessing would write one volume's data onto another's disk.
            return NbdExportAnswer.RefusedByPolicy(
                $"'{name}' is the plain export name of several replicas: {string.Join(", ", named.Select(t => t.Key))}");
        }

        Target? target = named.Count == 1 ? named[0].Value : null;
        return target is null ? NbdExportAnswer.Unknown($"no replication target '{name}' on this node. The form is uid@term")
            : (await AgentRefusalAsync(target, peer, token) ?? await target.Refusal(false, token)) is { } refusal
                ? NbdExportAnswer.RefusedByPolicy($"the secondary '{name}': {refusal}")
            : NbdExportAnswer.Serve(target.Exports!.Plain!);
    }
}

internal sealed class PeerAgent(PeerNames names, NbdPeer peer) : IPeerAgent
{
    public bool NamesNode => names.NamesNode(peer);

    public string? RefusalFor(string node) => names.RefusalOfAgent(peer, node);
}
