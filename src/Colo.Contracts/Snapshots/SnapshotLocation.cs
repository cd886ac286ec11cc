namespace Colo.Contracts;

public sealed partial class SnapshotLocation
{
    public const string ChangesInfix = "/changes/";

    /// <summary>The export that lists as data all ranges in which this snapshot may differ from the other one.</summary>
    public string ChangesSince(string otherId) => Export + ChangesInfix + otherId;

    /// <summary>Removes the secret from an error message, which may quote the name of the export.</summary>
    public string Redact(string message) => Export.Length == 0 ? message : message.Replace(Export, Id, StringComparison.Ordinal);
}
