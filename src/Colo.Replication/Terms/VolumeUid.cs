using Colo.Contracts;

namespace Colo.Replication;

/// <summary>The identity of a volume over its whole life: 1-63 of [a-z0-9-], because it names files, sockets and exports.</summary>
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
