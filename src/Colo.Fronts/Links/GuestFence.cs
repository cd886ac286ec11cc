namespace Colo.Fronts;

/// <param name="Group">The links of this group are spared. At most <see cref="MaxGroup"/>.</param>
/// <param name="IsForChange">The connection is about to change the disk.</param>
public readonly record struct GuestFence(long Group, bool IsForChange)
{
    public const long MaxGroup = long.MaxValue >> 1;

    /// <summary>The argument of colo:checkpoint on a remote link.</summary>
    public long Argument => (Group << 1) | (IsForChange ? 1L : 0L);

    public static GuestFence Of(long argument) => new(argument >> 1, (argument & 1) != 0);
}
