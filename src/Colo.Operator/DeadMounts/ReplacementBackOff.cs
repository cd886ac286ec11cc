using System.Collections.Concurrent;
using Colo.Contracts;
using Colo.Operator.Cluster;

namespace Colo.Operator.DeadMounts;

/// <summary>A volume on one node.</summary>
internal readonly record struct MountPlace(string Node, string VolumeUid);

/// <summary>Slows the replacements down if each new pod fails too, for example on a damaged filesystem. Thread-safe.</summary>
internal sealed class ReplacementBackOff(TimeProvider time)
{
    private static readonly Backoff Pauses = new(TimeSpan.FromSeconds(30), TimeSpan.FromMinutes(30));

    private readonly ConcurrentDictionary<MountPlace, (long At, TimeSpan Pause)> replaced = new();

    public bool Holds(MountPlace place) =>
        replaced.TryGetValue(place, out (long At, TimeSpan Pause) last) && time.GetElapsedTime(last.At) < last.Pause;

    public void NoteReplacement(MountPlace place)
    {
        replaced.RemoveWhere(earlier => time.GetElapsedTime(earlier.Value.At) >= 2 * Pauses.Longest);
        replaced[place] = (time.GetTimestamp(), Pauses.After(replaced.GetValueOrDefault(place).Pause));
    }
}
