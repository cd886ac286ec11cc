namespace Colo.Cluster.Lab;

/// <summary>Each query of the dashboards belongs to one part, and each part has a scenario that gives it data.</summary>
internal enum DashboardPart
{
    VolumesAndVms,
    Snapshots,
    Standbys,
    ReplicationNetwork,
}
