using System.Globalization;
using System.Text;
using Colo.Linux;

namespace Colo.Agent.Volumes;

/// <summary>Orders the connections of a volume's guests. The primary issues it when a connection opens, and it never changes.</summary>
/// <param name="Number">Rises within a term. It follows the primary's clock, so that it also rises across a restart.</param>
internal readonly record struct GuestTicket(long Term, long Number)
{
    public bool IsNewerThan(GuestTicket other) => Term != other.Term ? Term > other.Term : Number > other.Number;

    public override string ToString() => string.Create(CultureInfo.InvariantCulture, $"{Term}-{Number}");

    public static GuestTicket? Parse(string text) =>
        text.Split('-') is [var term, var number] && (GuestTarget.Number(term), GuestTarget.Number(number)) is ({ } t, { } n)
            ? new(t, n)
            : null;
}

/// <summary>
/// The newest connections that have changed a primary's disk. They supersede the older connections of other nodes. See README.md.
/// </summary>
/// <remarks>The caller must hold the lock of the gate.</remarks>
internal sealed class GuestWriters(long term, TimeProvider time)
{
    private const string FileName = "guests.state";

    /// <summary>After this time a guest proceeds, so that the primary notices a pool that hangs.</summary>
    private static readonly TimeSpan StoreTimeout = TimeSpan.FromSeconds(2);

    /// <summary>The newest of two nodes, newest first. For every node, one of them is the newest of all other nodes.</summary>
    private volatile Writer[] newest = [];
    private Action? store;
    private Task storing = Task.CompletedTask;
    private long lastNumber;

    private sealed record Writer(string Node, GuestTicket Ticket);

    /// <summary>Keeps the writers in the replica's directory. An error is only logged, because a full pool must not stop a guest.</summary>
    public static GuestWriters Open(string directory, long term, TimeProvider time, Action<string> logFailure)
    {
        AtomicFile file = new(Path.Combine(directory, FileName), "guests");
        GuestWriters writers = new(term, time);
        bool isUnreadable = false;
        try
        {
            foreach (string line in file.Read() is { } content ? Encoding.UTF8.GetString(content.Bytes.Span).Split('\n') : [])
            {
                if (line.Split(' ', 2) is [var text, var node] && GuestTicket.Parse(text) is { } ticket)
                {
                    _ = writers.AddAsync(node, ticket);
                }
            }
        }
        catch (StateFileException e)
        {
            isUnreadable = true;
            logFailure(e.Message);
        }

        writers.store = () =>
        {
            try
            {
                if (isUnreadable)
                {
                    file.Delete();
                }

                file.Write(Encoding.UTF8.GetBytes(string.Join('\n', writers.newest.Select(writer => $"{writer.Ticket} {writer.Node}"))));
                isUnreadable = false;
            }
            catch (StateFileException e)
            {
                isUnreadable = e.Error != StateFileError.Io;
                logFailure(e.Message);
            }
        };
        return writers;
    }

    public GuestTicket NewTicket() => new(term, lastNumber = Math.Max(lastNumber + 1, time.GetUtcNow().UtcTicks));

    public bool Supersede(string node, GuestTicket ticket) =>
        Array.Exists(newest, writer => writer.Node != node && writer.Ticket.IsNewerThan(ticket));

    /// <summary>Takes effect at once, and completes when it is stored. Never throws.</summary>
    public Task AddAsync(string node, GuestTicket ticket)
    {
        // A record that was restored can have a lower term. That must not keep new guests out.
        if (ticket.Term > term)
        {
            return Task.CompletedTask;
        }

        lastNumber = ticket.Term == term ? Math.Max(lastNumber, ticket.Number) : lastNumber;
        Writer[] before = newest;
        newest =
        [
            .. before.Append(new(node, ticket)).OrderByDescending(w => (w.Ticket.Term, w.Ticket.Number)).DistinctBy(w => w.Node).Take(2),
        ];
        if (store is null || newest.SequenceEqual(before))
        {
            return Task.CompletedTask;
        }

        storing = storing.ContinueWith(_ => store(), CancellationToken.None, TaskContinuationOptions.None, TaskScheduler.Default);
        return Task.WhenAny(storing, Task.Delay(StoreTimeout, time));
    }
}
