using Colo.Contracts;

namespace Colo.Replication;

/// <summary>The UID of a volume. It is validated, because it becomes part of the names of files, sockets and exports.</summary>
public readonly record struct VolumeUid
{
    private readonly string? value;

    public VolumeUid(string value)
    {
        VolumeRecordFile.ValidateUid(value);
        this.value = value;
    }

    public string Value => value ?? throw new InvalidOperationException("a default VolumeUid names no volume");

    public override string ToString() => value ?? "(no volume)";
}
