namespace Colo.Contracts;

public sealed partial class SnapshotLocation
{
    public const string ChangesInfix = "/changes/";

    /// <summary>The export that lists as data all ranges in which this snapshot may differ from the other one.</summary>
    public string ChangesSince(string otherId) => Export + ChangesInfix + otherId;

    /// <summary>The location to give to a reader. Only that reader can use it, unless the server is too old for that.</summary>
    /// <param name="reader">A node, or <see cref="ExportTicket.BackupReader"/>.</param>
    public SnapshotLocation For(string reader) =>
        CanBind ? new(this) { Export = ExportTicket.Bind(Export, reader), CanBind = false } : this;
}
