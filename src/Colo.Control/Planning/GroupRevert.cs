using Colo.Contracts;

namespace Colo.Control;

/// <param name="Round">The round of the fill that reverts this volume. It is stored for the whole group before any record changes.</param>
/// <param name="Fill">What the volume's record says now.</param>
public sealed record RevertMember(string Volume, long Round, VolumeFill? Fill);

/// <summary>The volumes of a group are reverted together. None of them serves before all have the content of their snapshots.</summary>
public static class GroupRevert
{
    /// <summary>Says why the members must wait, or returns null.</summary>
    public static string? Awaited(IReadOnlyList<RevertMember> members) =>
        members.FirstOrDefault(member => (member.Fill?.Round ?? 0) < member.Round) is { } late
            ? $"The revert of its group has not begun on {late.Volume}. If that lasts, revert the group again."
        : members.FirstOrDefault(member => member.Fill is { State: FillState.Pending }) is { } slow
            ? $"It is served when {slow.Volume} of its group is reverted too."
        : null;
}
