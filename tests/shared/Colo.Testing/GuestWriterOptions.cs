namespace Colo.Testing;

/// <summary>The load of a <see cref="GuestWriter"/>. By default it writes one slot after the other, without a pause.</summary>
public sealed record GuestWriterOptions
{
    /// <summary>Number of requests in flight. Each worker has its own part of the journal's slots.</summary>
    public int Workers { get; init; } = 1;

    /// <summary>If set, the workers choose their slots at random.</summary>
    public int? Seed { get; init; }

    public int MaxSlotsPerWrite { get; init; } = 1;

    /// <summary>Pause of a worker after each write.</summary>
    public TimeSpan ThinkTime { get; init; }

    /// <summary>Share of the writes that have the FUA flag, from 0 to 1.</summary>
    public double FuaRate { get; init; }

    /// <summary>Share of the writes that are followed by a flush.</summary>
    public double FlushRate { get; init; }

    /// <summary>Share of the writes that are read back at once.</summary>
    public double ReadBackRate { get; init; }

    /// <summary>A read may return a newer write, made by another writer of the same journal.</summary>
    public bool AllowNewerReads { get; init; }

    /// <summary>If false, the writer stops at its first failed request or connection attempt.</summary>
    public bool Reconnect { get; init; } = true;

    /// <summary>If null, the writer never gives up a connection, so a replaced primary has every chance to acknowledge wrongly.</summary>
    public TimeSpan? RequestTimeout { get; init; }

    /// <summary>If null, the NBD client's default applies.</summary>
    public TimeSpan? HandshakeTimeout { get; init; }

    /// <summary>How long a test waits for the writer. This detects hangs and says nothing about speed.</summary>
    public TimeSpan WaitTimeout { get; init; } = TimeSpan.FromSeconds(60);

    /// <summary>Called after each acknowledgement, with the Stopwatch timestamp at which the write was sent.</summary>
    public Action<long>? OnAcknowledged { get; init; }
}
