namespace Colo.Control;

/// <summary>Reasons of a snapshot's conditions. A failed cut or upload has a reason of its own.</summary>
public static class SnapshotReason
{
    public const string NotTaken = "NotTaken";
    public const string VolumeMissing = "VolumeMissing";
    public const string GroupIncomplete = "GroupIncomplete";
    public const string InvalidGroup = "InvalidGroup";
    public const string InvalidId = "InvalidId";
    public const string VmUnusable = "VmUnusable";
    public const string NotFrozen = "NotFrozen";
    public const string NoTarget = "NoTarget";

    public const string Complete = "Complete";
    public const string OnBothNodes = "OnBothNodes";
    public const string OnAllNodes = "OnAllNodes";
    public const string OnTwoOfThreeNodes = "OnTwoOfThreeNodes";
    public const string InBackup = "InBackup";
    public const string OnlyInBackup = "OnlyInBackup";
    public const string SingleCopy = "SingleCopy";
    public const string CopyMissing = "CopyMissing";

    /// <summary>All of the volume's nodes have answered, and none holds it.</summary>
    public const string NotOnNodes = "NotOnNodes";
}

/// <summary>Why a snapshot has not been taken.</summary>
public sealed record SnapshotObstacle(string Reason, string Message);
