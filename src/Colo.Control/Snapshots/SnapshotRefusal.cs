namespace Colo.Control;

/// <summary>The reasons of a <see cref="SnapshotException"/>.</summary>
public static class SnapshotRefusal
{
    public const string Filling = "Filling";
    public const string InUse = "InUse";
    public const string InvalidGroup = "InvalidGroup";
    public const string LimitReached = "LimitReached";
    public const string NoSpace = "NoSpace";
    public const string NotProtected = "NotProtected";
    public const string RecordChanged = "RecordChanged";
    public const string VolumeNotReady = "VolumeNotReady";
}
