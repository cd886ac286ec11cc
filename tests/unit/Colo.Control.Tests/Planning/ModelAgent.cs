using Colo.Contracts;

namespace Colo.Control.Tests.Planning;

internal sealed class ModelAgent(string node)
{
    public string Node { get; } = node;

    public bool Up { get; set; } = true;

    public bool Frozen { get; set; }

    public bool Answers => Up && !Frozen;

    /// <summary>The Node object exists.</summary>
    public bool Listed { get; set; } = true;

    public bool Cordoned { get; set; }

    public bool Excluded { get; set; }

    /// <summary>The pool's probe fails. Writes still arrive, because a hang loses no data.</summary>
    public bool DiskHangs { get; set; }

    public bool Exists { get; set; }

    public bool Opened { get; set; }

    public Role Role { get; set; }

    public ReplicaState State { get; set; }

    public long Term { get; set; }

    public bool Connected { get; set; }

    /// <summary>Primary: the current or last replication peer.</summary>
    public string? PeerNode { get; set; }

    /// <summary>Primary: the peers beside its partner, and whether it has recorded each as InSync.</summary>
    public Dictionary<string, bool> Further { get; } = new(StringComparer.Ordinal);

    public int Content { get; set; }
}
