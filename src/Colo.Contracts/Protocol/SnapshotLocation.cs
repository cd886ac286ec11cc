namespace Colo.Contracts;

public sealed partial class SnapshotLocation
{
    public const string ChangesInfix = "/changes/";

    /// <summary>The export that lists as data all ranges in which this snapshot may differ from the other one.</summary>
    public string ChangesSince(string otherId) => Export + ChangesInfix + otherId;

    /// <summary>The location to give to a reader. Only that reader can use it.</summary>
    /// <param name="reader">A node, or <see cref="ExportTicket.BackupReader"/>.</param>
    public SnapshotLocation For(string reader)
    {
        SnapshotLocation bound = new(this) { Export = ExportTicket.Bind(Export, reader), CanBind = false };
        bound.Others.Clear();
        bound.Others.Add(Others.Select(other => other.For(reader)));
        return bound;
    }

    /// <summary>Returns this location, with the other copies from which a reader gets the blocks that this one cannot read.</summary>
    /// <param name="all">May include this one.</param>
    public SnapshotLocation Among(IEnumerable<SnapshotLocation> all) => new(this) { Others = { all.Where(other => other.Node != Node) } };
}
