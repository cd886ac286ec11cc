using System.Security.Cryptography;
using System.Text;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Nbd.Server;
using Colo.Replication;

namespace Colo.Agent.Volumes;

/// <summary>
/// The read-only exports "snapshot/UID/ID/TICKET" and "snapshot/UID/ID/TICKET/changes/OTHER-ID". Only the control plane learns a ticket,
/// and binds it to each reader that it allows (<see cref="ExportTicket"/>). So this agent needs no knowledge of restores or backup targets.
/// </summary>
public sealed class SnapshotExports
{
    private const string Prefix = "snapshot";

    private readonly byte[] key = RandomNumberGenerator.GetBytes(32);

    internal string NameOf(string uid, string id)
    {
        byte[] ticket = HMACSHA256.HashData(key, Encoding.UTF8.GetBytes($"{uid}/{id}"));
        return $"{Prefix}/{uid}/{id}/{Convert.ToHexStringLower(ticket.AsSpan(..ExportTicket.Bytes))}";
    }

    /// <param name="refusalOfReader">Returns why a peer is not the reader that its ticket names, or null.</param>
    internal INbdExportProvider Beside(
        INbdExportProvider others, Func<string, Replica?> findReplica, Func<NbdPeer, string, string?> refusalOfReader)
    {
        return new PrefixedExports(Find, others);

        ValueTask<NbdExportAnswer>? Find(string name, NbdPeer peer, CancellationToken token) => name.Split('/') switch
        {
            [Prefix, var uid, var id, var ticket] => OpenAsync(uid, id, ticket, otherId: null, peer, token),
            [Prefix, var uid, var id, var ticket, "changes", var other] when SnapshotIdentity.IsId(other) =>
                OpenAsync(uid, id, ticket, other, peer, token),

            // The other providers log the names that they do not know.
            [Prefix, _, _, _, ..] => ValueTask.FromResult(NbdExportAnswer.Unknown("the snapshot has no such export")),
            _ => null,
        };

        async ValueTask<NbdExportAnswer> OpenAsync(
            string uid, string id, string ticket, string? otherId, NbdPeer peer, CancellationToken token)
        {
            if (!ExportTicket.Opens($"{Prefix}/{uid}/{id}/{ticket}", NameOf(uid, id), out string reader))
            {
                return NbdExportAnswer.RefusedByPolicy("the snapshot's ticket is not valid. It changes when the agent restarts");
            }

            if (refusalOfReader(peer, reader) is { } refusal)
            {
                return NbdExportAnswer.RefusedByPolicy(refusal);
            }

            try
            {
                Replica replica = findReplica(uid) ?? throw new IOException($"this node has no replica of volume {uid}");
                LayeredDisk disk = await replica.SnapshotsAsync(token);
                IBlockDevice device =
                    otherId is null ? await disk.OpenSnapshotAsync(id) : new BitmapDevice(await disk.ChangesAsync(id, otherId));
                return NbdExportAnswer.Serve(new($"{Prefix}/{uid}/{id}", device) { IsReadOnly = true });
            }
            catch (Exception e) when (FaultMapping.IsExpected(e))
            {
                return NbdExportAnswer.RefusedByPolicy(e.Message);
            }
        }
    }
}
