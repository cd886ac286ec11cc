namespace Colo.Conformance.Tests.QemuReplication;

/// <summary>The implementation on one side of a pair.</summary>
public enum Implementation
{
    Qemu,
    Colo,
}

/// <summary>The primary of a pair, its disk exported over NBD in place of a guest.</summary>
internal interface IPrimarySide : IAsyncDisposable
{
    string DiskPath { get; }

    string NbdSocket { get; }

    string Export { get; }

    /// <summary>Begins to forward writes; the secondary was started before.</summary>
    Task ReplicateToAsync(ISecondarySide secondary);

    /// <summary>A checkpoint on both sides; the guest writes nothing meanwhile.</summary>
    Task CheckpointAsync();

    /// <summary>Shuts down cleanly, so that the disk's file can be read.</summary>
    Task CloseAsync();
}

/// <summary>The secondary of a pair, with the two exports that QEMU's documentation gives it.</summary>
internal interface ISecondarySide : IAsyncDisposable
{
    string DiskPath { get; }

    string NbdSocket { get; }

    /// <summary>Takes the primary's writes.</summary>
    string ForwardExport { get; }

    /// <summary>The export of the secondary VM's disk.</summary>
    string ViewExport { get; }

    /// <summary>The export that the VM uses after a failover.</summary>
    string PromotedExport { get; }

    Task StartAsync();

    /// <summary>Takes a checkpoint on this side only.</summary>
    Task CheckpointAsync();

    /// <summary>Fails over to the last checkpoint and waits for the commit.</summary>
    Task FailoverAsync();

    /// <summary>Shuts down cleanly, so that the disk's file can be read.</summary>
    Task CloseAsync();
}
