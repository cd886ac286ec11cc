using Colo.Linux;
using Microsoft.Extensions.Logging;

namespace Colo.Fronts;

/// <summary>
/// Remembers for each volume which disk the last guest with a fencing token has used. The token identifies that guest when it reconnects.
/// A note survives the agent. It is not in the pool, so that it is not restored together with the disk.
/// </summary>
public sealed class GuestNotes(string directory, ILogger log)
{
    private readonly Lock guard = new();

    /// <summary>Null if the guest is new, or has no token.</summary>
    /// <exception cref="IOException">The note cannot be read.</exception>
    public GuestNote? Find(string uid, long fencingToken) =>
        fencingToken > 0 && Paths.Exists(PathOf(uid)) && GuestNote.Parse(File.ReadAllLines(PathOf(uid))) is { } note
        && note.Cache.Ticket?.Token == fencingToken
            ? note
            : null;

    /// <summary>Call this before the first request of a link. A failure is only logged, because it is no reason to stop a guest.</summary>
    public void Write(string uid, GuestNote note)
    {
        if (note.Cache.Ticket?.Token > 0)
        {
            Change(uid, path => PrivateFile.Replace(path, note.Text));
        }
    }

    public void Delete(string uid) => Change(uid, File.Delete);

    private void Change(string uid, Action<string> change)
    {
        try
        {
            lock (guard)
            {
                change(PathOf(uid));
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            log.GuestNoteFailed(uid, e.Message);
        }
    }

    private string PathOf(string uid) => Path.Combine(directory, uid + ".guest");
}
