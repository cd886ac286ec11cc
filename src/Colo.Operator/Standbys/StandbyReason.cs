namespace Colo.Operator.Standbys;

/// <summary>Reasons of a Standby's condition Ready, and of its workloads. Those of a failed backup can appear too.</summary>
internal static class StandbyReason
{
    /// <summary>Ready is True. All that is followed is recent, and can be promoted.</summary>
    public const string Following = "Following";

    /// <summary>Ready is True. All selected VMs and claims belong to this cluster.</summary>
    public const string Active = "Active";

    /// <summary>The target has no complete backup of a selected VM or claim, or has not been read yet.</summary>
    public const string NoBackups = "NoBackups";

    /// <summary>The backups have more VMs and claims than one Standby can follow.</summary>
    public const string TooMany = "TooMany";

    /// <summary>A VM or claim has no complete state here yet.</summary>
    public const string NoState = "NoState";

    /// <summary>A state is older than spec.maxAge.</summary>
    public const string Behind = "Behind";

    /// <summary>A VM, claim or volume of this cluster has the name, and is not a copy of this workload.</summary>
    public const string NameTaken = "NameTaken";

    /// <summary>The namespace does not exist, or the operator does not serve such workloads in it.</summary>
    public const string NotServed = "NotServed";

    /// <summary>The claim's StorageClass does not exist, belongs to another driver, or is invalid.</summary>
    public const string ClassMissing = "ClassMissing";

    /// <summary>The chart does not allow the VM's bridge.</summary>
    public const string BridgeNotAllowed = "BridgeNotAllowed";

    /// <summary>The VM's Secret does not exist, or the operator may not read it.</summary>
    public const string SecretMissing = "SecretMissing";

    /// <summary>A volume or its snapshot has no room, or its nodes fail.</summary>
    public const string VolumeNotReady = "VolumeNotReady";

    /// <summary>The API server has rejected an object, for example because of a quota.</summary>
    public const string WriteFailed = "WriteFailed";

    /// <summary>Only some of its objects have the label colo.dev/standby.</summary>
    public const string PartlyHeld = "PartlyHeld";

    /// <summary>Another cluster has taken over a workload of this one.</summary>
    public const string Superseded = "Superseded";
}
