namespace Colo.Blocks;

public interface IMultiClientDevice : IBlockDevice
{
    /// <summary>
    /// Opens a view for one client. Call <see cref="IClientDevice.End"/> when it disconnects. Disposing the view does nothing.
    /// </summary>
    IClientDevice OpenClient();
}

public interface IClientDevice : IBlockDevice
{
    /// <summary>
    /// Cancels the client's requests, except those that a disk is already executing. The client must make no further call.
    /// </summary>
    void End();
}
