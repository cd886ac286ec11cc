namespace Colo.Blocks;

public interface IMultiClientDevice : IBlockDevice
{
    /// <summary>Call <see cref="IClientDevice.End"/> when the client disconnects. Disposing the view does nothing.</summary>
    IClientDevice OpenClient();
}

public interface IClientDevice : IBlockDevice
{
    /// <summary>True while the thread that starts a write does not call a disk. That may change at any time.</summary>
    bool WritesOnAnotherThread => false;

    /// <summary>Cancels the requests that no disk is executing yet. The client must make no further call.</summary>
    void End();
}
