namespace Colo.Contracts;

/// <summary>One of the two versions of the blocks that a verify found different.</summary>
public enum BlockChoice
{
    /// <summary>The version of the copy that was primary during that verify.</summary>
    Primary,

    Other,
}

/// <summary>A user's choice is requested and reported like a verify. The start of its ID names it.</summary>
public static class VerifyId
{
    private const string KeepPrimary = "keep-primary:", KeepOther = "keep-other:";

    public static string New(BlockChoice? choice = null) =>
        (choice is null ? "" : choice == BlockChoice.Primary ? KeepPrimary : KeepOther) + Guid.NewGuid().ToString("N");

    /// <summary>Null for an ordinary verify.</summary>
    public static BlockChoice? ChoiceOf(string id) =>
        id.StartsWith(KeepPrimary, StringComparison.Ordinal) ? BlockChoice.Primary
        : id.StartsWith(KeepOther, StringComparison.Ordinal) ? BlockChoice.Other
        : null;
}
