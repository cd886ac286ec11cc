using System.Diagnostics.CodeAnalysis;

namespace Colo.Blocks;

/// <summary>Rules of the protocol, also checked in a Release build. No fault of a disk, a peer or the record may break one.</summary>
public static class Invariant
{
    public static void Assert([DoesNotReturnIf(false)] bool holds, string rule)
    {
        if (!holds)
        {
            Throw(rule);
        }
    }

    [DoesNotReturn]
    private static void Throw(string rule) => throw new InvariantException(rule);
}

/// <summary>A bug in this program. Its owner stops before the next write, and later starts again from what it has stored.</summary>
public sealed class InvariantException(string rule) : Exception($"assertion failed: {rule}");
