using System.Collections.Concurrent;
using System.Globalization;
using Colo.Linux;
using Colo.Nbd.Server;
using Microsoft.Extensions.Logging;

namespace Colo.Fronts;

/// <summary>
/// A <see cref="GuestNote"/> for each connection without a fencing token. It ends when the client closes that connection. Otherwise it is
/// left behind, and the next connection of the same process continues it. Clients whose process is unknown all count as one guest.
/// </summary>
/// <param name="directory">It must survive the agent, and end with a reboot as the guests do.</param>
public sealed class ConnectionNotes(string directory, ILogger log)
{
    private const string Extension = ".guest-note";

    /// <summary>The connections of this agent, by the paths of their notes.</summary>
    private readonly ConcurrentDictionary<string, INbdClientConnection> owners = new(StringComparer.Ordinal);

    /// <exception cref="IOException">A note that was left behind cannot be read.</exception>
    public Entry Open(string uid, long connection, INbdClientConnection client)
    {
        string guest = GuestOf(uid, client.Peer);
        string path = Path.Combine(directory, string.Create(CultureInfo.InvariantCulture, $"{guest}.{connection}{Extension}"));
        (string Path, GuestNote Note)[] former =
        [
            .. from left in Find(guest)
               where owners.GetValueOrDefault(left) is null or { State: NbdClientState.Cut }
               let note = Read(left)
               where note is not null
               orderby note.Cache.Ticket?.Term, note.Cache.Ticket?.Number
               select (left, note),
        ];
        return new(this, uid, path, client, [.. former.Select(f => f.Path)]) { Former = former.Length > 0 ? former[0].Note : null };
    }

    public void Delete(string uid) => Try(uid, () => Array.ForEach(Find(uid), Remove));

    private static string GuestOf(string uid, NbdPeer peer) =>
        $"{uid}.{peer.Process ?? (peer.Address == NbdPeer.UnixAddress ? "unix" : "tcp")}";

    private static string Pattern(string prefix) => $"{prefix}.*{Extension}";

    private string[] Find(string prefix) => Paths.Exists(directory) ? Directory.GetFiles(directory, Pattern(prefix)) : [];

    private void LogUnidentified(string uid, NbdPeer peer) =>
        log.GuestUnidentified(uid, Path.Combine(directory, Pattern(GuestOf(uid, peer))));

    private static GuestNote? Read(string path)
    {
        try
        {
            return GuestNote.Parse(File.ReadAllLines(path));
        }
        catch (FileNotFoundException)
        {
            // Another connection has ended it.
            return null;
        }
    }

    private void Remove(string path)
    {
        File.Delete(path);
        owners.TryRemove(path, out _);
    }

    /// <summary>A failure is only logged, because it is no reason to stop a guest.</summary>
    private void Try(string uid, Action change)
    {
        try
        {
            change();
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            log.GuestNoteFailed(uid, e.Message);
        }
    }

    /// <summary>The note of one connection.</summary>
    /// <param name="continued">The notes that were left behind. Their guest is this one, unless its process is unknown.</param>
    public sealed class Entry(ConnectionNotes notes, string uid, string path, INbdClientConnection client, string[] continued)
    {
        private readonly Lock guard = new();
        private bool isWritten;
        private bool isClosed;

        /// <summary>The oldest note that was left behind. Null: the guest is new.</summary>
        public GuestNote? Former { get; init; }

        private bool IsIdentified => client.Peer.Process is not null;

        /// <summary>
        /// Call this before a link carries a request. An unidentified client counts only from its first change. A reader may be a backup
        /// tool, which must neither end the note of a guest nor leave one for it.
        /// </summary>
        public void Write(GuestNote note, bool isChange)
        {
            lock (guard)
            {
                if (isClosed || !(IsIdentified || isChange || isWritten))
                {
                    return;
                }

                (isWritten, notes.owners[path]) = (true, client);
                notes.Try(uid, () =>
                {
                    PrivateFile.Replace(path, note.Text);
                    Array.ForEach(continued, notes.Remove);
                });
            }
        }

        /// <summary>A restart does not help a guest that cannot prove to be new. So the log names what does.</summary>
        public void ExplainFailure()
        {
            if (!IsIdentified && Former is not null && !isWritten)
            {
                notes.LogUnidentified(uid, client.Peer);
            }
        }

        public void Close()
        {
            lock (guard)
            {
                if (!isClosed && client.State == NbdClientState.Left)
                {
                    string[] ended = isWritten ? [path] : IsIdentified ? continued : [];
                    notes.Try(uid, () => Array.ForEach(ended, notes.Remove));
                }

                isClosed = true;
                notes.owners.TryRemove(path, out _);
            }
        }
    }
}
