using System.Security.Cryptography;
using System.Text;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Nbd.Server;
using Colo.Replication;

namespace Colo.Agent.Volumes;

/// <summary>
/// The read-only exports "snapshot/UID/ID/TICKET" and "snapshot/UID/ID/TICKET/changes/OTHER-ID". Only the control plane learns a ticket,
/// and passes it to the readers that it allows. So this agent needs no knowledge of namespaces, restores or backup targets.
/// </summary>
public sealed class SnapshotExports
{
    private const string Prefix = "snapshot";
    private const int TicketBytes = 16;

    private readonly byte[] key = RandomNumberGenerator.GetBytes(32);

    internal string NameOf(string uid, string id) => $"{Prefix}/{uid}/{id}/{TicketOf(uid, id)}";

    internal INbdExportProvider Beside(INbdExportProvider others, Func<string, Replica?> findReplica) =>
        new Exports(this, others, findReplica);

    private string TicketOf(string uid, string id) =>
        Convert.ToHexStringLower(HMACSHA256.HashData(key, Encoding.UTF8.GetBytes($"{uid}/{id}")).AsSpan(..TicketBytes));

    private bool IsValid(string uid, string id, string ticket) =>
        CryptographicOperations.FixedTimeEquals(Encoding.UTF8.GetBytes(ticket), Encoding.UTF8.GetBytes(TicketOf(uid, id)));

    private sealed class Exports(SnapshotExports tickets, INbdExportProvider others, Func<string, Replica?> findReplica)
        : INbdExportProvider
    {
        public ValueTask<IReadOnlyList<NbdExport>> ListAsync(NbdPeer peer, CancellationToken cancellationToken) =>
            others.ListAsync(peer, cancellationToken);

        public ValueTask<NbdExportAnswer> FindAsync(string name, NbdPeer peer, CancellationToken cancellationToken) =>
            FindAsync(name.Split('/'), name, peer, cancellationToken);

        private ValueTask<NbdExportAnswer> FindAsync(string[] parts, string name, NbdPeer peer, CancellationToken token) => parts switch
        {
            [Prefix, var uid, var id, var ticket] => OpenAsync(uid, id, ticket, otherId: null, token),
            [Prefix, var uid, var id, var ticket, "changes", var other] when SnapshotIdentity.IsId(other) =>
                OpenAsync(uid, id, ticket, other, token),
            _ => others.FindAsync(name, peer, token),
        };

        private async ValueTask<NbdExportAnswer> OpenAsync(string uid, string id, string ticket, string? otherId, CancellationToken token)
        {
            if (!tickets.IsValid(uid, id, ticket))
            {
                return NbdExportAnswer.RefusedByPolicy("the snapshot's ticket is not valid. It changes when the agent restarts");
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
